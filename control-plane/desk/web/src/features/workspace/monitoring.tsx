// The supervisor's bar while a call is monitored, and what its agent is told.
import { useEffect, useRef } from "preact/hooks";
import { Button, closeDialog, dialog, Icon, Segmented, type State, Status, url, useNow } from "ui";
import type { Agent, Item, MonitorMode } from "voxmesh";
import { can, useUserNames } from "../../platform/api";
import { openConfirmation } from "../../platform/form";
import { duration } from "../../platform/format";
import { t } from "../../platform/language";
import { callIdOf, isTestCall, startOf } from "../../records/tickets/items";
import { stateOf } from "../../records/tickets/names";
import { command } from "../../records/tickets/phone";
import { changeMode, type Monitoring, stopMonitoring } from "../../records/tickets/supervision";
import { DevicesButton, MuteButton } from "./controls";
import { CallLevel } from "./level";
import { useParty } from "./party";

function audienceOf(mode: MonitorMode, agent: string): State {
  if (mode === "barge") return { tone: "warn", word: t("The caller hears you") };
  if (mode === "whisper") return { tone: "busy", word: t("Only {0} hears you", agent) };
  return { tone: "idle", word: t("Nobody hears you") };
}

export function MonitoringBar({ socket, monitoring }: { socket: Agent; monitoring: Monitoring }) {
  const { item, mode } = monitoring;
  const agent = useUserNames()(monitoring.agent);
  const customer = <bdi>{useParty(item)}</bdi>;
  const call = socket.callOf(item.ticket);
  const isJoined = call?.state === "active";
  const audience: State = isJoined
    ? audienceOf(mode, agent)
    : { tone: "busy", word: t("Connecting") };
  const isMuted = isJoined && call.isMuted && mode !== "listen";
  const isSilenced = mode !== "barge" && (item.capture?.paused ?? item.recording_paused);
  const confirmation = useRef<unknown>(undefined);
  const takeOver = () => {
    openConfirmation(
      t("Take over"),
      t("{0} leaves the call, and you go on with the caller.", agent),
      () => socket.takeOverCall(item.ticket),
    );
    confirmation.current = dialog.value;
  };
  // The call may end, or pass to the supervisor, while the question is open.
  useEffect(
    () => () => {
      if (dialog.value && dialog.value === confirmation.current) closeDialog();
    },
    [item.ticket],
  );
  useNow();
  return (
    <section class={`softphone monitoring ${audience.tone}`} aria-label={t("Monitoring")}>
      <div class="party row">
        <span class={`avatar ${audience.tone}`}>
          <Icon name="headset" />
        </span>
        <div class="truncate">
          <b>
            {can("contacts") && !isTestCall(item) ? (
              <a class="link" href={url`/calls/${callIdOf(item)}`}>
                {customer}
              </a>
            ) : (
              customer
            )}
          </b>
          <p class="small muted truncate">
            <bdi>{agent}</bdi> · {stateOf(item).word}
          </p>
        </div>
        <span class="push">
          <CallLevel call={call} />
        </span>
        <time>{duration(socket.now() - startOf(item))}</time>
      </div>
      <div class="controls row">
        <Segmented
          label={t("Monitor {0}", agent)}
          options={{ listen: t("Listen"), whisper: t("Whisper"), barge: t("Barge") }}
          value={mode}
          onChange={(next) => isJoined && command(changeMode(socket, monitoring, next))}
        />
        <MuteButton call={call} />
        {/* Nodes of 0.4.0 report no `capture`, and cannot hand a call over. */}
        {item.capture && (
          <Button kind="large" icon="user" disabled={!isJoined} onClick={takeOver}>
            {t("Take over")}
          </Button>
        )}
        <Button kind="large push destructive" icon="end" onClick={stopMonitoring}>
          {t("Stop monitoring")}
        </Button>
      </div>
      <div class="row">
        <div class="connection" role="status">
          <Status {...audience} {...(isMuted && { word: t("You are muted") })} />
          {isSilenced && (
            <p class="small">{t("You hear nothing while the recording is paused.")}</p>
          )}
        </div>
        <DevicesButton takesCalls />
      </div>
    </section>
  );
}

/** The router hides those who only listen. */
export function Supervisors({ item }: { item: Item }) {
  const nameOf = useUserNames();
  const describe = ({ supervisor, mode }: Item["monitors"][number]) => {
    const name = nameOf(supervisor);
    if (mode === "whisper") return t("{0} is whispering. The caller does not hear it.", name);
    if (mode === "barge") return t("{0} has joined the call. The caller hears you both.", name);
    return t("{0} took over the call.", name);
  };
  return (
    <div class="supervisors" role="status">
      {item.monitors.map((one) => (
        <div key={one.supervisor} class={`notice row ${one.mode === "barge" ? "warn" : "busy"}`}>
          <Icon name="user" />
          <p>{describe(one)}</p>
        </div>
      ))}
    </div>
  );
}
