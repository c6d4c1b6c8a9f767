// The phone's parts of every page: offers and notices at the top, and during a call its bar at the bottom.
import { Button, dialog, Icon, useNow, useStore } from "ui";
import type { Agent, CallControls, Item } from "voxmesh";
import { can, me } from "../../platform/api";
import { Boundary } from "../../platform/boundary";
import { duration } from "../../platform/format";
import { t } from "../../platform/language";
import { customerOf, isCall, isWrappingUp } from "../../records/tickets/items";
import { stateOf } from "../../records/tickets/names";
import { command, liveCallOf, startOf, useAgent, usePhoneState } from "../../records/tickets/phone";
import { Connection } from "./connection";
import { Controls, controlsCall } from "./controls";
import { DevicesDialog } from "./devices";
import { CallLevel } from "./level";
import { Notices } from "./notices";
import { isRinging, Offers } from "./offers";
import { useParty } from "./party";

function Party({ agent, item }: { agent: Agent; item: Item }) {
  const name = useParty(item);
  const number = customerOf(item);
  useNow();
  return (
    <>
      <span class={`avatar ${stateOf(item).tone}`}>
        <Icon name="phone" />
      </span>
      <div class="truncate" role="status">
        <b>
          <bdi>{name}</bdi>
        </b>
        <p class="small muted">
          <bdi>{number?.startsWith("+") && number !== name ? number : stateOf(item).word}</bdi>
        </p>
      </div>
      <span class="push">
        <CallLevel call={liveCallOf(agent)} />
      </span>
      <time>{duration(agent.now() - startOf(item))}</time>
    </>
  );
}

function DirectParty({ agent, call }: { agent: Agent; call?: CallControls }) {
  const { answered } = usePhoneState();
  useNow();
  return (
    <>
      <span class="avatar ok">
        <Icon name="phone" />
      </span>
      <div class="truncate" role="status">
        <bdi class="medium">
          {call?.state === "calling" ? t("Calling {0}", call.peer) : call?.peer}
        </bdi>
        {call?.state === "active" && (
          <p class="small muted">{call.isHeld ? t("On hold") : t("On call")}</p>
        )}
      </div>
      {answered && answered.ticket === call?.id && (
        <time class="push">{duration(agent.now() - answered.at)}</time>
      )}
    </>
  );
}

const Bar = ({ agent, item, call }: { agent: Agent; item?: Item; call?: CallControls }) => (
  <section class="softphone" aria-label={t("Phone")} data-state={item?.state ?? call?.state}>
    <div class="party row">
      {item ? (
        <Boundary key={item.ticket}>
          <Party agent={agent} item={item} />
        </Boundary>
      ) : (
        <DirectParty agent={agent} call={call} />
      )}
    </div>
    <div class="controls row">
      <Controls agent={agent} item={item} call={call} />
    </div>
    <div class="row">
      <Connection agent={agent} item={item} />
      {item && controlsCall(item) && (
        <Button
          kind={`large ${item.recording_paused ? "pressed" : ""}`}
          icon="record"
          onClick={() => command(agent.record(item.ticket, item.recording_paused))}
        >
          {item.recording_paused ? t("Resume recording") : t("Pause recording")}
        </Button>
      )}
      <Button
        kind="large square"
        icon="sliders"
        label={t("Audio and notifications")}
        onClick={() => dialog.set(<DevicesDialog takesCalls={Boolean(agent.phone)} />)}
      />
    </div>
  </section>
);

/** It is there for as long as there is a phone, with or without a session. */
export function Softphone() {
  const agent = useAgent();
  useStore(me);
  if (!agent && !can("phone")) return null;
  const call = liveCallOf(agent);
  // During a direct call, the buttons are that call's even if the router offers another.
  const item = agent?.state?.items.find(
    (item) => isCall(item) && !isWrappingUp(item) && (!call || call.ticket === item.ticket),
  );
  return (
    <>
      <div class="banners">
        {agent && <Offers agent={agent} item={item} />}
        <Boundary>
          <Notices agent={agent} item={item} />
        </Boundary>
      </div>
      {agent && (item || call) && !isRinging(item, call) && (
        <Bar agent={agent} item={item} call={call} />
      )}
    </>
  );
}
