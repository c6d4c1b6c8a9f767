// The phone's parts of every page: offers and notices at the top, and during a call its bar at the bottom.
import { Icon, useNow, useStore } from "ui";
import type { Agent, CallControls, Item } from "voxmesh";
import { can, me } from "../../platform/api";
import { Boundary } from "../../platform/boundary";
import { duration } from "../../platform/format";
import { t } from "../../platform/language";
import { TransferBanner } from "../../records/conversations/transfer";
import { customerOf, isCall, isWrappingUp, startOf } from "../../records/tickets/items";
import { stateOf } from "../../records/tickets/names";
import { liveCallOf, useAgent, usePhoneState } from "../../records/tickets/phone";
import { useMonitoring, useSupervisor } from "../../records/tickets/supervision";
import { Connection } from "./connection";
import { Controls, DevicesButton, PauseButton } from "./controls";
import { CallLevel } from "./level";
import { MonitoringBar, Supervisors } from "./monitoring";
import { Notices } from "./notices";
import { isRinging, Offers } from "./offers";
import { Parties } from "./parties";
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
      {answered && answered.id === call?.id && (
        <time class="push">{duration(agent.now() - answered.at)}</time>
      )}
    </>
  );
}

const Bar = ({ agent, item, call }: { agent: Agent; item?: Item; call?: CallControls }) => (
  <section class="softphone" aria-label={t("Phone")} data-state={item?.state ?? call?.state}>
    <Boundary>{item && <Supervisors item={item} />}</Boundary>
    <Boundary>{item && <Parties agent={agent} item={item} />}</Boundary>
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
      {item && <PauseButton agent={agent} item={item} />}
      <DevicesButton takesCalls={Boolean(agent.phone)} />
    </div>
  </section>
);

/** During a direct call, the buttons are that call's even if the router offers another. */
function itemOf(agent?: Agent) {
  const call = liveCallOf(agent);
  return agent?.state?.items.find(
    (item) => isCall(item) && !isWrappingUp(item) && (!call || call.ticket === item.ticket),
  );
}

function SupervisorBar({ socket }: { socket: Agent }) {
  const monitoring = useMonitoring();
  const item = itemOf(socket);
  const call = liveCallOf(socket);
  if (monitoring) return <MonitoringBar socket={socket} monitoring={monitoring} />;
  return item || call ? <Bar agent={socket} item={item} call={call} /> : null;
}

/** It is there for as long as there is a phone, with or without a session. */
export function Softphone() {
  const agent = useAgent();
  const supervisor = useSupervisor();
  useStore(me);
  if (!agent && !supervisor && !can("conversations")) return null;
  const call = liveCallOf(agent);
  const item = itemOf(agent);
  const takenOver = agent?.state?.items.find((one) => isWrappingUp(one) && one.monitors.length);
  return (
    <>
      <div class="banners">
        {agent && <Offers agent={agent} item={item} />}
        <Boundary>{can("conversations") && <TransferBanner />}</Boundary>
        <Boundary>
          <Notices agent={agent} item={item} />
          {takenOver && <Supervisors item={takenOver} />}
        </Boundary>
      </div>
      <div class="phone-bars">
        {supervisor && <SupervisorBar socket={supervisor} />}
        {agent && (item || call) && !isRinging(item, call) && (
          <Bar agent={agent} item={item} call={call} />
        )}
      </div>
    </>
  );
}
