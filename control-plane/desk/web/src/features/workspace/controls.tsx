// The buttons of a call.
import { useEffect, useState } from "preact/hooks";
import { Button, Dialog, dialog } from "ui";
import type { Agent, CallControls, Item } from "voxmesh";
import { can } from "../../platform/api";
import { t } from "../../platform/language";
import { consultationOf, isDialling } from "../../records/tickets/items";
import { command, liveCallOf, useAgent } from "../../records/tickets/phone";
import { TransferDialog } from "./dial";
import { watchTransfer } from "./notices";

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
  const { sent, press } = useKeys(liveCallOf(useAgent()));
  return (
    <Dialog title={sent || t("Keypad")}>
      <div class="padded">
        <Keys press={press} />
      </div>
    </Dialog>
  );
}

export const controlsCall = (item: Item) =>
  item.kind !== "consultation" && item.state !== "offered" && !isDialling(item);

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
  const choose = (how: "transfer" | "consult") => () =>
    item && dialog.set(<TransferDialog agent={agent} item={item} how={how} />);
  return (
    <>
      <Button
        kind={`large ${call?.isMuted ? "pressed" : ""}`}
        icon="mic"
        disabled={!call}
        onClick={() => call?.mute(!call.isMuted)}
      >
        {call?.isMuted ? t("Unmute") : t("Mute")}
      </Button>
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
      {item && isInControl && can("phone") && (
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
        kind={`large push ${isConsulting ? "primary" : "destructive"}`}
        icon={isConsulting ? "forward" : "end"}
        onClick={() => endCall(agent, item, call)}
      >
        {isConsulting ? t("Complete transfer") : t("End call")}
      </Button>
    </>
  );
}
