// The buttons of a call.
import { useEffect, useState } from "preact/hooks";
import { Button, Dialog, dialog, useNow } from "ui";
import type { Agent, CallControls, Item } from "voxmesh";
import { me } from "../../platform/api";
import { t } from "../../platform/language";
import { consultationOf, isDialling, startOf } from "../../records/tickets/items";
import { command, liveCallOf } from "../../records/tickets/phone";
import { useCallAgent } from "../../records/tickets/supervision";
import { DevicesDialog } from "./devices";
import { TransferDialog } from "./dial";
import { watchTransfer } from "./notices";

/** When the agent leaves a barged call, End call appears where Stop monitoring was. */
const TAKE_OVER_GUARD_MS = 2000;

/** Sends the keys that are typed or pressed, and returns the last ones. */
export function useKeys(call?: CallControls) {
  const [sent, setSent] = useState("");
  const press = (key: string) =>
    call &&
    command(
      Promise.resolve()
        .then(() => call?.sendDigits(key))
        .then(() => setSent((old) => old + key)),
    );
  useEffect(() => {
    const type = ({ key }: KeyboardEvent) => /^[\d*#]$/.test(key) && press(key);
    addEventListener("keydown", type);
    return () => removeEventListener("keydown", type);
  }, [call]);
  return { sent: sent.slice(-16), press };
}

export const Keys = (props: { press: (key: string) => void; disabled?: boolean }) => (
  <div class="keypad">
    {[..."123456789*0#"].map((key) => (
      <Button key={key} kind="large" disabled={props.disabled} onClick={() => props.press(key)}>
        {key}
      </Button>
    ))}
  </div>
);

function Keypad() {
  const { sent, press } = useKeys(liveCallOf(useCallAgent()));
  return (
    <Dialog title={sent || t("Keypad")}>
      <div class="padded">
        <Keys press={press} />
      </div>
    </Dialog>
  );
}

const controlsCall = (item: Item) =>
  item.kind !== "consultation" && item.state !== "offered" && !isDialling(item);

export const MuteButton = ({ call }: { call?: CallControls }) => (
  <Button
    kind={`large ${call?.isMuted ? "pressed" : ""}`}
    icon="mic"
    disabled={!call}
    onClick={() => call?.mute(!call.isMuted)}
  >
    {call?.isMuted ? t("Unmute") : t("Mute")}
  </Button>
);

export const DevicesButton = ({ takesCalls }: { takesCalls: boolean }) => (
  <Button
    kind="large square"
    icon="sliders"
    label={t("Audio and notifications")}
    onClick={() => dialog.set(<DevicesDialog takesCalls={takesCalls} />)}
  />
);

export function PauseButton({ agent, item }: { agent: Agent; item: Item }) {
  // A node of 0.4.0 does not say.
  const { recorded, streamed } = item.capture ?? { recorded: true, streamed: false };
  const isPaused = item.recording_paused;
  if (!controlsCall(item) || !(recorded || streamed || isPaused)) return null;
  const [pause, resume] =
    streamed && !recorded
      ? [t("Pause transcript"), t("Resume transcript")]
      : [t("Pause recording"), t("Resume recording")];
  return (
    <Button
      kind={`large ${isPaused ? "pressed" : ""}`}
      icon="record"
      onClick={() => command(agent.record(item.ticket, isPaused))}
    >
      {isPaused ? resume : pause}
    </Button>
  );
}

/** Whether a supervisor gets the caller when the agent hangs up. Nodes of 0.4.0 end the call. */
const isBarged = (item?: Item) =>
  item?.capture && item.monitors.some(({ mode, state }) => mode === "barge" && state === "active");

function endCall(agent: Agent, item?: Item, call?: CallControls) {
  const guest = item && consultationOf(item);
  if (item && guest && guest.state !== "active" && "number" in guest.to)
    watchTransfer(item, guest.to.number);
  // A BYE needs no router.
  if (item && call?.state !== "active")
    command(item.state === "offered" ? agent.decline(item.ticket) : agent.end(item.ticket));
  else call?.hangUp();
}

export function Controls({
  agent,
  item,
  call,
}: {
  agent: Agent;
  item?: Item;
  call?: CallControls;
}) {
  const isHeld = item ? item.state === "held" : call?.isHeld;
  const isConsulting = item && consultationOf(item);
  const isInControl = !item || (controlsCall(item) && !isConsulting);
  const handOver = isConsulting ? t("Complete transfer") : isBarged(item) && t("Leave call");
  useNow();
  const isJustTakenOver = item?.taken_over && agent.now() < startOf(item) + TAKE_OVER_GUARD_MS;
  const choose = (how: "transfer" | "consult") => () =>
    item && dialog.set(<TransferDialog agent={agent} item={item} how={how} />);
  return (
    <>
      <MuteButton call={call} />
      {isInControl && (
        <Button
          kind={`large ${isHeld ? "pressed" : ""}`}
          icon="pause"
          onClick={() => (item ? command(agent.hold(item.ticket, !isHeld)) : call?.hold(!isHeld))}
        >
          {isHeld ? t("Resume") : t("Hold")}
        </Button>
      )}
      <Button kind="large" icon="keys" disabled={!call} onClick={() => dialog.set(<Keypad />)}>
        {t("Keypad")}
      </Button>
      {item && isInControl && me.value?.user && (
        <>
          <Button kind="large" icon="user" onClick={choose("consult")}>
            {t("Consult")}
          </Button>
          <Button kind="large" icon="forward" onClick={choose("transfer")}>
            {t("Transfer")}
          </Button>
        </>
      )}
      <Button
        kind={`large push ${handOver ? "primary" : "destructive"}`}
        icon={handOver ? "forward" : "end"}
        disabled={Boolean(isJustTakenOver)}
        onClick={() => endCall(agent, item, call)}
      >
        {handOver || t("End call")}
      </Button>
    </>
  );
}
