// The link with which a supervisor joins an agent's call. The monitoring bar has the rest.
import { Button } from "ui";
import type { Item } from "voxmesh";
import { me, userOf } from "../../platform/api";
import { t } from "../../platform/language";
import { isDialling } from "../../records/tickets/items";
import { describeError } from "../../records/tickets/names";
import { startMonitoring, useMonitoring } from "../../records/tickets/supervision";

interface MonitorProps {
  agent: string;
  items: Item[];
  label?: string;
  onError: (message: string) => void;
}

export function Monitor({ agent, items, label = t("Listen"), onError }: MonitorProps) {
  const monitored = useMonitoring()?.item.ticket;
  const item = items.find(({ call, state }) => call && (state === "active" || state === "held"));
  const isOwn = userOf(agent) === me.value?.user?.id;
  if (!item || item.kind === "consultation" || isDialling(item) || isOwn) return null;
  if (item.ticket === monitored) return <span class="small muted">{t("Monitoring")}</span>;
  const listen = () => {
    onError("");
    const subject = item.taken_over ? `${userOf(agent)}.supervisor` : agent;
    startMonitoring(subject, item).catch((error) => {
      if (error.code !== "stopped") onError(describeError(error));
    });
  };
  return (
    <Button kind="link" onClick={listen}>
      {label}
    </Button>
  );
}
