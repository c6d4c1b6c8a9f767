// The summary of each channel, and the table of queues and channels.
import { Badge, Card, type Columns, Empty, Icon, type IconName, Status, Table, url } from "ui";
import type { QueueStatus } from "voxmesh";
import { percent, span } from "../../platform/format";
import { t } from "../../platform/language";
import { chatsName, iconOf, mediumName, VOICEMAILS } from "../../records/conversations/names";
import { type Hour, type Line, serviceLevel, sum } from "./lines";

const CHANNELS: Record<string, { title: string; icon: IconName }> = {
  voice: { title: t("Calls"), icon: "phone" },
  chat: { title: chatsName(false), icon: "chat" },
  email: { title: t("E-mail"), icon: "mail" },
};

/** The service level of each hour. */
function Trend({ hours }: { hours: Hour[] }) {
  const starts = [...new Set(hours.map((hour) => hour.from))].sort();
  const levels = starts.flatMap(
    (from) => serviceLevel(hours.filter((hour) => hour.from === from)) ?? [],
  );
  if (levels.length < 2) return null;
  const points = levels.map(
    (level, index) => `${2 + (108 * index) / (levels.length - 1)} ${46 - 42 * level}`,
  );
  return (
    <svg
      class="chart push"
      width="112"
      height="48"
      role="img"
      aria-label={t("Service level of each hour")}
    >
      <path class="area" d={`M${points.join("L")}V48H2z`} />
      <path class="line" d={`M${points.join("L")}`} />
    </svg>
  );
}

function ChannelCard({ channel, lines, queue }: { channel: string; lines: Line[]; queue: string }) {
  const { title: usual, icon } = CHANNELS[channel] ?? { title: channel, icon: "inbox" };
  const title = lines.some(({ text }) => text?.channel === VOICEMAILS) ? chatsName(true) : usual;
  const hours = lines.flatMap((line) => line.hours);
  const overdue = sum(lines, (line) => line.overdue);
  const waiting = sum(lines, (line) => line.waiting);
  return (
    <section class="card channel" aria-label={title}>
      <div class="row">
        <Icon name={icon} />
        <h2>
          <a href={url`/reports?channel=${channel}&queue=${queue}`}>{title}</a>
        </h2>
        {overdue > 0 && <Badge tone="danger" word={t("{0} overdue", overdue)} />}
      </div>
      <div class="row">
        <div>
          <p class="value">{percent(serviceLevel(hours)) ?? "–"}</p>
          <p class="small muted">{t("Service level today")}</p>
        </div>
        <Trend hours={hours} />
      </div>
      <footer>
        <b>{t("{0} waiting", waiting)}</b>
        {waiting > 0 && (
          <span>{t("Longest: {0}", span(Math.max(...lines.map((line) => line.longestMs))))}</span>
        )}
        <span>
          {t(
            "{0} in progress",
            sum(lines, (line) => line.inProgress),
          )}
        </span>
        <span class="push">
          {t(
            "{0} done",
            sum(hours, (hour) => hour.done),
          )}
        </span>
      </footer>
    </section>
  );
}

export function Channels({ lines, queue }: { lines: Line[]; queue: string }) {
  const channels = new Set([...Object.keys(CHANNELS), ...lines.map((line) => line.channel)]);
  return (
    <div class="live-channels">
      {[...channels].map((channel) => {
        const own = lines.filter((line) => line.channel === channel);
        return (
          own.length > 0 && (
            <ChannelCard key={channel} channel={channel} lines={own} queue={queue} />
          )
        );
      })}
    </div>
  );
}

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
        {alike.length > 1 && <span class="muted">{text?.channel}</span>}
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
    [t("Queue")]: ({ queue }) => <b>{queue}</b>,
    [t("Channel")]: channelOf,
    [t("Status")]: health,
    [`#${t("Waiting")}`]: (line) => count(line, line.waiting, "unassigned"),
    [`#${t("Longest wait")}`]: (line) => (line.waiting ? span(line.longestMs) : undefined),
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
