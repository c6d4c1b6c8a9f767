// A line is one channel of one queue. Calls are counted by the router, and conversations by the database.
import type { QueueStatus } from "voxmesh";
import type { Schemas } from "../../platform/api";
import type { Centre } from "./centre";

type Counts = QueueStatus["channels"][string];
export type Hour = Schemas["LiveHour"];

export interface Line {
  queue: string;
  /** The router's channel. */
  channel: string;
  /** The configured channel of conversations, and its kind. */
  text?: { channel: string; medium: string };
  /** Its tile, if anybody waits in it. */
  group?: string;
  waiting: number;
  longestMs: number;
  overdue: number;
  inProgress: number;
  /** Undefined while the router has not reported the queue. */
  free?: number;
  isUnservable: boolean;
  hours: Hour[];
}

export const sum = <T>(all: T[], value: (one: T) => number | undefined) =>
  all.reduce((total, one) => total + (value(one) ?? 0), 0);

export function serviceLevel(hours: Hour[]) {
  const counted = sum(hours, (hour) => hour.counted);
  return counted ? sum(hours, (hour) => hour.in_time) / counted : undefined;
}

const NONE = { waiting: 0, ringing: 0, oldest_s: 0, overdue: 0, in_progress: 0, free: 0 };

function routerLine(queue: string, channel: string, known: Partial<Counts>, hours: Hour[]): Line {
  const counts = { ...NONE, ...known };
  return {
    queue,
    channel,
    group: channel,
    waiting: counts.waiting + counts.ringing,
    longestMs: counts.oldest_s * 1000,
    overdue: counts.overdue,
    inProgress: counts.in_progress,
    free: counts.free,
    isUnservable: Boolean(counts.unservable),
    hours: hours.filter(
      (hour) => hour.queue === queue && hour.channel_name === channel && hour.channel === channel,
    ),
  };
}

interface Sources {
  centre: Centre;
  open: Schemas["LiveLine"][];
  hours: Hour[];
  channels: Schemas["ChannelInfo"][];
  now: number;
}

function textLine(
  { centre, open, hours, channels, now }: Sources,
  queue: string,
  name: string,
): Line {
  const counts = open.find((line) => line.queue === queue && line.channel === name);
  const own = hours.filter(
    (hour) => hour.queue === queue && hour.channel_name === name && hour.channel !== "voice",
  );
  const medium = counts?.medium ?? channels.find((one) => one.name === name)?.kind ?? "";
  const channel = own[0]?.channel ?? (medium === "email" ? "email" : "chat");
  const byChannel = centre.queues.get(queue)?.channels;
  return {
    queue,
    channel,
    text: { channel: name, medium },
    group: counts?.group,
    waiting: counts?.waiting ?? 0,
    longestMs: counts?.waiting_since ? now - counts.waiting_since : 0,
    overdue: counts?.overdue ?? 0,
    inProgress: counts?.in_progress ?? 0,
    free: byChannel && (byChannel[channel]?.free ?? 0),
    isUnservable: Boolean(counts?.waiting && byChannel?.[channel]?.unservable),
    hours: own,
  };
}

/** Returns each queue's calls, and the channels that have had work in it today. */
export function linesOf(sources: Sources): Line[] {
  const { centre, open, hours, channels } = sources;
  const own = new Set(
    [...channels.map(({ kind }) => kind), ...open.map(({ medium }) => medium)].map((kind) =>
      kind === "email" ? "email" : "chat",
    ),
  );
  const texts = [
    ...open.map(({ queue, channel }) => ({ queue, name: channel })),
    ...hours.flatMap(({ queue, channel, channel_name: name }) =>
      channel === "voice" ? [] : { queue, name },
    ),
  ];
  const queues = new Set([...centre.queues.keys(), ...texts.map(({ queue }) => queue)]);
  return [...queues].sort().flatMap((queue) => {
    const names = new Set(texts.filter((text) => text.queue === queue).map(({ name }) => name));
    const lines = [...names].sort().map((name) => textLine(sources, queue, name));
    const status = centre.queues.get(queue);
    if (!status) return lines;
    // Other services may have channels of their own, or the only chats or e-mails.
    const isOther = (channel: string, { waiting, ringing, in_progress }: Counts) =>
      channel === "chat" || channel === "email"
        ? !own.has(channel) && waiting + ringing + in_progress > 0
        : channel !== "voice";
    const others = Object.entries(status.channels)
      .filter(([channel, counts]) => isOther(channel, counts))
      .map(([channel, counts]) => routerLine(queue, channel, counts, hours));
    const rest = lines.filter(({ text }) => !others.some((it) => it.channel === text?.channel));
    return [routerLine(queue, "voice", status.channels.voice ?? {}, hours), ...rest, ...others];
  });
}
