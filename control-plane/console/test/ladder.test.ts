import assert from "node:assert/strict";
import { test } from "node:test";
import type { Call, Pop } from "../src/api";
import { type Leg, ladder, lifetime, mergeFailovers, roundUp } from "../src/call/layout";

const START = 1_000_000;

/** Builds a leg from lines such as "12 > INVITE 200": the time, and whether the POP sent it. */
function leg(side: Leg["side"], pop: string, lines: string[], moved_from: string | null = null) {
  const peer = side === "caller" ? "192.0.2.10:5060" : "[2001:db8::9]:5060";
  const messages = lines.map((line) => {
    const [at, direction, method, status] = line.split(" ");
    return {
      at_ms: START + Number(at),
      sent: direction === ">",
      method,
      status: Number(status) || null,
      sequence: 1,
      sdp: false,
      peer,
    };
  });
  return {
    side,
    pop,
    moved_from,
    messages,
    trunk: `${side}s`,
    from_ms: messages[0]?.at_ms,
    codec: "PCMA",
    omitted: 0,
  } as Leg;
}

const call = (legs: Leg[], rest: Partial<Call> = {}) =>
  ({
    call: { started_ms: START, answered_ms: START + 50 },
    legs,
    failovers: [],
    gaps: [],
    ...rest,
  }) as Call;

const CALLEE = leg("callee", "iad1", ["10 > INVITE", "20 > INVITE", "50 < INVITE 200", "51 > ACK"]);
const LOST = call(
  [
    leg(
      "caller",
      "lon1",
      ["9000 > INVITE", "9010 < INVITE 200", "9011 > ACK", "9900 < BYE"],
      "fra1",
    ),
    CALLEE,
  ],
  {
    // POPs round this time, so it may be after the re-INVITE.
    failovers: [
      { side: "caller", from: "fra1", to: "lon1", at_ms: START + 9001, reason: "pop_lost" },
    ],
    gaps: [{ side: "caller", pop: "fra1", from_ms: START, until_ms: START + 9000 }],
  },
);

test("both legs interleave by time, between the caller on the left and the callee on the right", () => {
  const caller = leg("caller", "iad1", [
    "0 < INVITE",
    "60 > INVITE 200",
    "70 < ACK",
    "900 > INVITE",
  ]);
  const { lanes, rows } = ladder(call([caller, CALLEE]), "both");
  assert.deepEqual(
    lanes.map((lane) => `${lane.title} ${lane.note}`),
    ["callers 192.0.2.10", "iad1 POP", "callees [2001:db8::9]"],
  );
  const column = (key: string) => lanes.findIndex((lane) => lane.key === key);
  assert.deepEqual(
    rows.map((row) =>
      `${column(row.from)}${column(row.to)} ${row.text} ${row.detail ?? ""}`.trim(),
    ),
    [
      "01 INVITE",
      "12 INVITE",
      "12 INVITE again",
      "21 200 OK",
      "12 ACK",
      "10 200 OK",
      "01 ACK",
      "02 Media through iad1, PCMA",
      "10 re-INVITE",
    ],
  );
});

test("a lost POP keeps its lane, its messages are shown as missing, and the failover is marked", () => {
  const { lanes, rows } = ladder(LOST, "both");
  assert.deepEqual(
    lanes.map((lane) => lane.title),
    ["callers", "fra1", "lon1", "iad1", "callees"],
  );
  assert.equal(rows[0]?.text, "The caller’s messages at fra1 are missing");
  assert.deepEqual(
    rows.filter((row) => row.isFailover).map((row) => row.text),
    ["Failover: lon1 takes the caller’s leg", "re-INVITE", "200 OK", "ACK"],
  );
  assert.deepEqual(
    rows.filter((row) => row.kind === "media").map((row) => row.text),
    ["Media through fra1 and iad1, PCMA", "Media through lon1 and iad1, PCMA"],
  );
  const failover = rows.findIndex((row) => row.kind === "failover");
  assert.deepEqual(lifetime(rows, "fra1"), { joins: -1, leaves: failover });
  assert.deepEqual(lifetime(rows, "lon1"), { joins: failover, leaves: -1 });
});

test("both legs that move together are one failover, and a later move is another", () => {
  const move = (side: Leg["side"], at_ms: number) => ({
    side,
    from: "fra1",
    to: "lon1",
    at_ms,
    reason: null,
  });
  const moves = [move("caller", 1000), move("caller", 60_000), move("callee", 1020)];
  assert.deepEqual(
    mergeFailovers(moves).map((failover) => failover.legs),
    ["both legs", "the caller’s leg"],
  );
});

test("a lost POP has the city that the mesh knows", () => {
  const fra1 = { id: "fra1", location: { city: "Frankfurt" } } as Pop;
  assert.equal(ladder(LOST, "both", [fra1]).lanes[1]?.note, "Frankfurt");
});

test("one side alone has none of the other's lanes and rows", () => {
  const { lanes, rows } = ladder(LOST, "callee");
  assert.deepEqual(
    lanes.map((lane) => lane.title),
    ["iad1", "callees"],
  );
  assert.ok(rows.every((row) => row.kind === "message" || row.kind === "media"));
});

test("an axis ends at a round number", () => {
  assert.deepEqual([0, 2, 8.6, 33, 101].map(roundUp), [1, 2, 10, 50, 200]);
});
