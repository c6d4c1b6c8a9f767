// The table of queues and channels.

import { Card, type Columns, Empty, Icon, type IconName, Status, Table, url } from "ui";
import type { QueueStatus } from "voxmesh";
import { percent } from "../../platform/format";
import { t } from "../../platform/language";
import { displayName, queueName } from "../../platform/names";
import { chatsName, iconOf, mediumName } from "../../records/conversations/names";
import { type Line, serviceLevel } from "./lines";
import { waitText } from "./waiting";

const CHANNELS: Record<string, { title: string; icon: IconName }> = {
  voice: { title: t("Calls"), icon: "phone" },
  chat: { title: chatsName(false), icon: "chat" },
  email: { title: t("E-mail|medium"), icon: "mail" },
};

export function Queues({ lines, queues }: { lines: Line[]; queues: Map<string, QueueStatus> }) {
  const health = (line: Line) => {
    if (line.isUnservable) return <Status tone="danger" word={t("No agent fits")} />;
    if (line.overdue) return <Status tone="warn" word={t("Over target")} />;
    const queue = queues.get(line.queue);
    if (!queue) return queues.size ? <Status tone="danger" word={t("No such queue")} /> : undefined;
    return <Status tone={queue.open ? "ok" : "idle"} word={queue.open ? t("Open") : t("Closed")} />;
  };
  const channelOf = ({ channel, text, queue }: Line) => {
    const name = text ? mediumName(text) : (CHANNELS[channel]?.title ?? channel);
    const alike = lines.filter(
      (line) => line.queue === queue && line.text && mediumName(line.text) === name,
    );
    return (
      <span class="row">
        <Icon name={text ? iconOf(text.medium) : (CHANNELS[channel]?.icon ?? "inbox")} />
        {name}
        {alike.length > 1 && <span class="muted">{displayName("channel", text?.channel)}</span>}
      </span>
    );
  };
  const count = ({ text, queue }: Line, value: number, view: string) =>
    text && value ? (
      <a href={url`/inbox/${view}?queue=${queue}&channel=${text.channel}`}>{value}</a>
    ) : (
      value
    );
  const columns: Columns<Line> = {
    [t("Queue")]: ({ queue }) => <b>{queueName(queue)}</b>,
    [t("Channel")]: channelOf,
    [t("Status")]: health,
    [`#${t("Waiting")}`]: (line) => count(line, line.waiting, "unassigned"),
    [`#${t("Longest wait")}`]: (line) => (line.waiting ? waitText(line.longestMs) : undefined),
    [`#${t("Overdue")}`]: (line) => line.overdue,
    [`#${t("In progress")}`]: (line) => line.inProgress,
    [`#${t("Free agents")}`]: (line) => line.free,
    [`#${t("Service level today")}`]: (line) => percent(serviceLevel(line.hours)),
  };
  return (
    <Card title={t("Queues")}>
      <Table
        label={t("Queues")}
        rows={lines}
        id={({ queue, channel, text }) => `${queue} ${channel} ${text?.channel}`}
        columns={columns}
        empty={<Empty icon="inbox" title={t("No queues are known yet")} />}
      />
    </Card>
  );
}
