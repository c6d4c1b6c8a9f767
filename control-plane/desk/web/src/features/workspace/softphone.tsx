// The bar at the bottom of every page.
import { Button, dialog, Icon, Status, useNow, useStore } from "ui";
import type { Agent, Item } from "voxmesh";
import { can, me } from "../../platform/api";
import { Boundary } from "../../platform/boundary";
import { callerName, contactName, duration } from "../../platform/format";
import { t } from "../../platform/language";
import { useCaller } from "../../records/calls/log";
import { chosenDevices, connectedDevices, isUnplugged } from "../../records/tickets/audio";
import {
  callIdOf,
  contactOf,
  customerOf,
  isCall,
  isDialling,
  isTestCall,
  isWrappingUp,
} from "../../records/tickets/items";
import { stateOf } from "../../records/tickets/names";
import { command, liveCallOf, startOf, useAgent } from "../../records/tickets/phone";
import { Controls, controlsCall } from "./controls";
import { DevicesDialog } from "./devices";
import { Notices } from "./notices";

function Party({ agent, item }: { agent: Agent; item: Item }) {
  // Without a session, the bar shows only the number.
  const hasRecord = can("phone") && !isTestCall(item);
  const { contact } = useCaller(
    hasRecord ? callIdOf(item) : undefined,
    hasRecord ? contactOf(item) : undefined,
  );
  const number = customerOf(item);
  const name = contact.data ? contactName(contact.data) : callerName(number);
  useNow();
  return (
    <>
      <span class={`avatar ${stateOf(item).tone}`}>
        <Icon name="phone" />
      </span>
      <div class="truncate" role="status">
        <b>
          <bdi>{isTestCall(item) ? t("Test call") : name}</bdi>
        </b>
        <p class="small muted">
          {number?.startsWith("+") && number !== name ? number : stateOf(item).word}
        </p>
      </div>
      <time class="push">{duration(agent.now() - startOf(item))}</time>
    </>
  );
}

function connectionOf(agent?: Agent) {
  const error = agent?.phone?.error ?? agent?.error;
  if (error?.code === "no_microphone") return { tone: "danger", word: t("No microphone") } as const;
  if (error) return { tone: "danger", word: t("Not connected") } as const;
  if (agent?.phone?.otherTab) return { tone: "idle", word: t("In another tab") } as const;
  if (agent?.isConnected && (!agent.phone || agent.phone.state === "ready"))
    return { tone: "ok", word: t("Connected") } as const;
  return { tone: "busy", word: t("Connecting") } as const;
}

function Connection({ agent, item }: { agent?: Agent; item?: Item }) {
  const chosen = useStore(chosenDevices);
  useStore(connectedDevices);
  const { tone, word } = connectionOf(agent);
  const unplugged = (["microphone", "speaker", "ringer"] as const).find(isUnplugged);
  const text = unplugged && t("{0} (not connected)", chosen[unplugged].label);
  const phone = agent?.phone;
  const call = liveCallOf(agent);
  // The mesh recovers only a call that has a ticket and has been answered.
  const canMove = !call || (item && call.state === "active" && !isDialling(item));
  return (
    <div class="connection">
      <Status tone={tone} word={word} />
      <p class="small muted" role="status" title={text}>
        {text}
      </p>
      {phone?.otherTab && canMove && (
        <Button kind="link" onClick={() => command(phone.takeOver())}>
          {t("Use this tab")}
        </Button>
      )}
    </div>
  );
}

/** It is shown for as long as there is a phone, with or without a session. */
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
    <section
      class="softphone"
      aria-label={t("Phone")}
      data-state={item?.state ?? call?.state ?? "idle"}
    >
      <Boundary>
        <Notices agent={agent} item={item} />
      </Boundary>
      <div class="party row">
        {agent && item ? (
          <Boundary key={item.ticket}>
            <Party agent={agent} item={item} />
          </Boundary>
        ) : (
          <>
            <span class={`avatar ${call ? "ok" : ""}`}>
              <Icon name="phone" />
            </span>
            <span class={call ? "medium" : "muted"}>
              {call?.state === "calling"
                ? t("Calling {0}", call.peer)
                : (call?.peer ?? t("No call"))}
            </span>
          </>
        )}
      </div>
      <div class="controls row">
        {agent && (item || call) && <Controls agent={agent} item={item} call={call} />}
      </div>
      <div class="row">
        <Connection agent={agent} item={item} />
        {agent && item && item.state !== "offered" && controlsCall(item) && (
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
          onClick={() => dialog.set(<DevicesDialog takesCalls={Boolean(agent?.phone)} />)}
        />
      </div>
    </section>
  );
}
