// Today's service level of each kind of channel, beside its target.
import { Badge, Icon, type IconName, type State, url } from "ui";
import type { Schemas } from "../../platform/api";
import { percent } from "../../platform/format";
import { locale } from "../../platform/language";
import { iconOf, mediumName } from "../../records/conversations/names";
import { t } from "../settings/language";
import { type Line, sum } from "./lines";
import { waitText } from "./waiting";

type Channel = Schemas["LiveChannel"];
type Group = Channel["group"];

/** `report` is the channel of the page Reports that includes it. */
export const GROUPS: Record<Group, { title: string; icon: IconName; report: string }> = {
  voice: { title: t("Calls"), icon: "phone", report: "voice" },
  chat: { title: t("Web chat"), icon: "chat", report: "chat&by=channel" },
  messenger: { title: t("Messengers"), icon: "sms", report: "chat&by=channel" },
  email: { title: t("E-mail|medium"), icon: "mail", report: "email" },
  voicemail: { title: t("Voicemail"), icon: "voicemail", report: "chat&by=channel" },
};

export const reportOf = (group: Group, queue: string) =>
  `${url`/reports?queue=${queue}`}&channel=${GROUPS[group].report}`;

const STATES: Record<NonNullable<Channel["status"]>, State> = {
  on_target: { tone: "ok", word: t("On target") },
  at_risk: { tone: "warn", word: t("At risk") },
  below_target: { tone: "danger", word: t("Below target") },
};

/** A level just below its target would otherwise be rounded up to it. */
export const levelText = (level: number, targetPercent: number) =>
  level * 100 < targetPercent && Math.round(level * 100) >= targetPercent
    ? (percent(Math.floor(level * 1000) / 1000, 1) ?? "")
    : (percent(level) ?? "");

function timeText(seconds: number) {
  const [size, unit] =
    seconds % 60 ? [1, "second"] : seconds % 3600 ? [60, "minute"] : [3600, "hour"];
  return (seconds / size).toLocaleString(locale, { style: "unit", unit });
}

function targetText({ target_percent }: Channel, times: number[]) {
  const share = percent(target_percent / 100) ?? "";
  if (times.length === 0) return `${t("Target")}: ${share}`;
  const range = new Set([Math.min(...times), Math.max(...times)].map(timeText));
  return t("Target: {0} in {1}", share, [...range].join(" – "));
}

/** Makes the value within a translated text bold. */
function Stressed({ text, value }: { text: string; value: string }) {
  const [before, ...after] = text.split(value);
  return (
    <span>
      {before}
      {after.length > 0 && <b>{value}</b>}
      {after.join(value)}
    </span>
  );
}

function Trend({ channel: { trend, target_percent, status } }: { channel: Channel }) {
  const target = target_percent / 100;
  const levels = trend.length === 1 ? [...trend, ...trend] : trend;
  const floor = Math.min(target, ...levels) - 0.2;
  const y = (level: number) => 4 + (44 * (1 - level)) / (1 - floor);
  const points = levels.map(
    (level, index) => `${2 + (108 * index) / (levels.length - 1)} ${y(level)}`,
  );
  return (
    <svg
      class={`chart push ${status && status !== "on_target" ? STATES[status].tone : ""}`}
      viewBox="0 0 112 48"
      preserveAspectRatio="none"
      role="img"
      aria-label={t("The service level through the day, with the target as a dashed line")}
    >
      <path class="area" d={`M${points.join("L")}V48H2z`} />
      <path class="goal" d={`M2 ${y(target)}H110`} />
      <path class="line" d={`M${points.join("L")}`} />
    </svg>
  );
}

interface TileProps {
  channel: Channel;
  lines: Line[];
  /** The seconds within which its customers are to be answered. */
  times: number[];
  queue: string;
}

function Tile({ channel, lines, times, queue }: TileProps) {
  const { group, media, status, service_level: level } = channel;
  const names = new Set(media.map((medium) => mediumName({ medium, channel: "" })));
  const isNamed = group === "messenger" && [1, 2].includes(names.size) && !names.has("");
  const title = isNamed ? [...names].reverse().join(", ") : GROUPS[group].title;
  const icon = isNamed ? iconOf(media.at(-1)) : GROUPS[group].icon;
  const waiting = sum(lines, (line) => line.waiting);
  const longest = waitText(Math.max(...lines.map((line) => line.longestMs)));
  const value = level === null ? "–" : levelText(level, channel.target_percent);
  return (
    <section class="card channel" aria-label={title}>
      <div class="row wrap">
        <Icon name={icon} kind="muted" />
        <h2>
          <a href={reportOf(group, queue)}>{title}</a>
        </h2>
        {status && <Badge {...STATES[status]} />}
      </div>
      <div class="row">
        <div>
          <p class="value">
            {value
              .split(/([%٪])/)
              .map((part) => (/[%٪]/.test(part) ? <small>{part}</small> : part))}
          </p>
          <p class="small muted">{targetText(channel, times)}</p>
        </div>
        {channel.trend.length > 0 && <Trend channel={channel} />}
      </div>
      <footer>
        <Stressed text={t("{0} waiting", waiting)} value={`${waiting}`} />
        {waiting > 0 && <Stressed text={t("{0} longest", longest)} value={longest} />}
        <Stressed text={t("{0} done", channel.done)} value={`${channel.done}`} />
      </footer>
    </section>
  );
}

interface TilesProps {
  channels: Channel[];
  lines: Line[];
  queues: Schemas["Queue"][];
  queue: string;
}

export function Tiles({ channels, lines, queues, queue }: TilesProps) {
  const callTimes = queues.flatMap(({ name, target_s }) =>
    !queue || name === queue ? target_s : [],
  );
  return (
    <div class="live-channels">
      {channels.map((channel) => {
        const own = lines.filter((line) => line.group === channel.group);
        const times = channel.group === "voice" ? callTimes : channel.reply_s;
        return (
          (channel.is_used || own.length > 0) && (
            <Tile key={channel.group} channel={channel} lines={own} times={times} queue={queue} />
          )
        );
      })}
    </div>
  );
}
