// Whether calls can reach this tab.
import { Button, Status, useStore } from "ui";
import type { Agent, Item } from "voxmesh";
import { t } from "../../platform/language";
import { chosenDevices, connectedDevices, isUnplugged } from "../../records/tickets/audio";
import { isDialling } from "../../records/tickets/items";
import { command, liveCallOf } from "../../records/tickets/phone";

export function connectionOf(agent?: Agent) {
  const error = agent?.phone?.error ?? agent?.error;
  if (error?.code === "no_microphone") return { tone: "danger", word: t("No microphone") } as const;
  if (error) return { tone: "danger", word: t("Not connected") } as const;
  if (agent?.phone?.otherTab) return { tone: "idle", word: t("In another tab") } as const;
  if (agent?.isConnected && (!agent.phone || agent.phone.state === "ready"))
    return { tone: "ok", word: t("Connected") } as const;
  return { tone: "busy", word: t("Connecting") } as const;
}

/** Names a chosen device that is unplugged. */
export function UnpluggedDevice() {
  const chosen = useStore(chosenDevices);
  useStore(connectedDevices);
  const unplugged = (["microphone", "speaker", "ringer"] as const).find(isUnplugged);
  const text = unplugged && t("{0} (not connected)", chosen[unplugged].label);
  return (
    <p class="small muted unplugged" role="status" title={text}>
      {text}
    </p>
  );
}

export function TakeOverButton({ agent, item }: { agent?: Agent; item?: Item }) {
  const phone = agent?.phone;
  const call = liveCallOf(agent);
  // The mesh recovers only a call that has a ticket and has been answered.
  const canMove = !call || (item && call.state === "active" && !isDialling(item));
  if (!phone?.otherTab || !canMove) return null;
  return (
    <Button kind="link" onClick={() => command(phone.takeOver())}>
      {t("Use this tab")}
    </Button>
  );
}

export const Connection = ({ agent, item }: { agent: Agent; item?: Item }) => (
  <div class="connection">
    <Status {...connectionOf(agent)} />
    <UnpluggedDevice />
    <TakeOverButton agent={agent} item={item} />
  </div>
);
