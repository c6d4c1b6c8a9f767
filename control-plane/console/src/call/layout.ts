// The lanes and rows of a call's SIP ladder.
import type { Tone } from "ui";
import type { Call, Pop } from "../api";
import { list, plural } from "../format";

export type Leg = Call["legs"][number];
type Failover = Call["failovers"][number];
type Message = Leg["messages"][number];

export interface Lane {
  key: string;
  title: string;
  note: string;
}

export interface Row {
  kind: "message" | "failover" | "media" | "missing";
  at: number;
  /** The keys of the lanes at which the row starts and ends. */
  from: string;
  to: string;
  text: string;
  detail?: string;
  tone?: Tone;
  /** Set for a failover and the messages that complete it. */
  isFailover?: boolean;
}

const PHRASES: Record<number, string> = {
  100: "Trying",
  180: "Ringing",
  183: "Progress",
  200: "OK",
  401: "Unauthorized",
  403: "Forbidden",
  404: "Not Found",
  407: "Auth Required",
  408: "Timeout",
  480: "Unavailable",
  486: "Busy Here",
  487: "Terminated",
  488: "Not Acceptable",
  503: "Unavailable",
};
/** How long after an answer or a failover an ACK still belongs to it. */
const ACK_WINDOW_MS = 5000;
/** How far apart the moves of both legs may be within one failover. */
const FAILOVER_WINDOW_MS = 10_000;

/** Combines the moves of both legs between the same POPs into one failover. */
export function mergeFailovers(moves: Failover[]): (Failover & { legs: string })[] {
  const merged: (Failover & { legs: string })[] = [];
  for (const move of moves) {
    const other = merged.find(
      ({ from, to, side, at_ms }) =>
        from === move.from &&
        to === move.to &&
        side !== move.side &&
        Math.abs((at_ms ?? 0) - (move.at_ms ?? 0)) < FAILOVER_WINDOW_MS,
    );
    if (other) other.legs = "both legs";
    else merged.push({ ...move, legs: `the ${move.side}’s leg` });
  }
  return merged;
}

export const messageText = ({ status, method }: Message) =>
  status ? `${status} ${PHRASES[status] ?? method}` : method;

function peerLane(leg: Leg, message?: Message): Lane {
  const address = message?.peer ?? leg.messages.find((each) => each.peer)?.peer ?? "";
  const host = address.replace(/:\d+$/, "");
  return { key: `${leg.side} ${leg.trunk} ${host}`, title: leg.trunk ?? leg.side, note: host };
}

function messageRows(leg: Leg): Row[] {
  const seen = new Set<string>();
  let isEstablished = leg.moved_from !== null;
  let isFailover = leg.moved_from !== null;
  return leg.messages.map((message) => {
    const { sent, method, status, sequence } = message;
    const peer = peerLane(leg, message).key;
    const identity = [peer, sent, method, status, sequence].join();
    const isReinvite = method === "INVITE" && !status && isEstablished;
    const tone = !status
      ? isReinvite
        ? "busy"
        : undefined
      : status >= 400
        ? "danger"
        : status >= 200
          ? "ok"
          : undefined;
    const row: Row = {
      kind: "message",
      at: message.at_ms,
      from: sent ? leg.pop : peer,
      to: sent ? peer : leg.pop,
      text: isReinvite ? "re-INVITE" : messageText(message),
      detail: [message.sdp && "SDP", seen.has(identity) && "again"].filter(Boolean).join(" "),
      tone,
      isFailover,
    };
    seen.add(identity);
    isEstablished ||= method === "INVITE" && status === 200;
    isFailover &&= method !== "ACK";
    return row;
  });
}

/** Returns the POPs in the order in which the caller's audio passes them, between the two peers. */
function lanesOf(legs: Leg[], mesh: Pop[]): Lane[] {
  const on = (side: string) => legs.filter((leg) => leg.side === side);
  const peers = (side: string) =>
    on(side).flatMap((leg) => leg.messages.map((message) => peerLane(leg, message)));
  const pops = (side: string) => on(side).flatMap((leg) => [leg.moved_from ?? leg.pop, leg.pop]);
  const popLane = (key: string) => ({
    key,
    title: key,
    note:
      legs.find((leg) => leg.pop === key)?.city ??
      mesh.find((pop) => pop.id === key)?.location?.city ??
      "POP",
  });
  const all = [
    ...peers("caller"),
    ...[...pops("caller"), ...pops("callee")].map(popLane),
    ...peers("callee"),
  ];
  return [...new Map(all.map((lane) => [lane.key, lane])).values()];
}

/** Returns a row for the media path after the answer, and after each failover. */
function mediaRows(call: Call, rows: Row[], across: Pick<Row, "from" | "to">): Row[] {
  const starts = [call.call.answered_ms, ...call.failovers.map((failover) => failover.at_ms)];
  const ack = (start: number) =>
    rows.findLast((row) => row.text === "ACK" && row.at >= start && row.at < start + ACK_WINDOW_MS)
      ?.at;
  return [...new Set(starts.flatMap((start) => (start && ack(start)) || []))].map((at) => {
    const sides = ["caller", "callee"];
    const legs = sides.flatMap(
      (side) => call.legs.findLast((leg) => leg.side === side && (leg.from_ms ?? 0) <= at) ?? [],
    );
    // A side without a leg at that time was at a POP that is lost now.
    const pops = sides.flatMap(
      (side) =>
        (legs.find((leg) => leg.side === side) ?? call.gaps.find((gap) => gap.side === side))
          ?.pop ?? [],
    );
    const codecs = [...new Set(legs.flatMap((leg) => leg.codec ?? []))].join(" to ");
    const text = `Media through ${list([...new Set(pops)])}${codecs && `, ${codecs}`}`;
    return { kind: "media", at, ...across, text };
  });
}

/** Lays out the legs of one side, or of "both". */
export function ladder(call: Call, side: string, mesh: Pop[] = []): { lanes: Lane[]; rows: Row[] } {
  const isShown = (each: { side: string }) => side === "both" || each.side === side;
  const legs = call.legs.filter(isShown);
  const lanes = lanesOf(legs, mesh);
  const across = { from: lanes[0]?.key ?? "", to: lanes.at(-1)?.key ?? "" };
  const start = startOf(call);
  const gaps = call.gaps.filter(isShown).map(
    (gap): Row => ({
      kind: "missing",
      at: gap.from_ms ?? start,
      ...across,
      text: `The ${gap.side}’s messages at ${gap.pop} are missing`,
    }),
  );
  const omissions = legs
    .filter((leg) => leg.omitted > 0)
    .map((leg): Row => {
      const at = leg.messages[Math.ceil(leg.messages.length / 2) - 1]?.at_ms ?? start;
      return {
        kind: "missing",
        at,
        ...across,
        text: `${plural(leg.omitted, "message")} at ${leg.pop} not kept`,
      };
    });
  const failovers = mergeFailovers(call.failovers.filter(isShown)).map((move): Row => {
    const { from, to } = move;
    const moved = legs.filter((leg) => leg.pop === to && leg.moved_from === from);
    const firsts = moved.flatMap((leg) => leg.messages[0]?.at_ms ?? []);
    const time = move.at_ms ?? firsts[0] ?? start;
    const at = Math.min(time, ...firsts.filter((first) => first > time - FAILOVER_WINDOW_MS));
    const text = `Failover: ${to} takes ${move.legs}`;
    return { kind: "failover", at, from, to, text, isFailover: true };
  });
  const byTime = (a: Row, b: Row) => a.at - b.at;
  const rows = [...gaps, ...failovers, ...legs.flatMap(messageRows), ...omissions].sort(byTime);
  return { lanes, rows: [...rows, ...mediaRows(call, rows, across)].sort(byTime) };
}

/** Returns the rows at which a POP first takes the call and finally hands it over, or -1. */
export function lifetime(rows: Row[], lane: string): { joins: number; leaves: number } {
  const own = rows.filter(
    ({ kind, from, to }) => ["message", "failover"].includes(kind) && [from, to].includes(lane),
  );
  const index = (row: Row | undefined, end: "from" | "to") =>
    row?.kind === "failover" && row[end] === lane ? rows.indexOf(row) : -1;
  return { joins: index(own[0], "to"), leaves: index(own.at(-1), "from") };
}

/** Returns the time from which the ladder and the charts count. */
export function startOf({ call, legs }: Call): number {
  const times = [call.started_ms, ...legs.flatMap((leg) => [leg.from_ms, leg.messages[0]?.at_ms])];
  return Math.min(Date.now(), ...times.flatMap((time) => time ?? []));
}

/** Returns the smallest of 1, 2, 5, 10, 20, … that is not below the value. */
export function roundUp(value: number): number {
  const power = 10 ** Math.floor(Math.log10(Math.max(1, value)));
  return power * ([1, 2, 5].find((factor) => factor * power >= value) ?? 10);
}
