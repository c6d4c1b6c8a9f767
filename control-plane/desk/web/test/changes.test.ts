import assert from "node:assert/strict";
import { test } from "node:test";
import {
  type Change,
  concerns,
  followsKind,
  listeners,
  notify,
  shows,
  topicsOf,
} from "../src/platform/changes";
import { Pacer } from "../src/platform/pacer";

const CALL = "GET /v1/calls/{id}";
const TRANSCRIPT = "GET /v1/calls/{id}/transcript";
shows(CALL, "call");
shows(TRANSCRIPT, "call", "transcript");

const refreshed = (change: Change) =>
  [CALL, TRANSCRIPT, "GET /v1/assist/{id}"].filter((operation) =>
    concerns(change, { operation, params: () => ({ id: "12" }) }),
  );

test("a change concerns the queries that show its kind and its id", () => {
  assert.deepEqual(refreshed({ kind: "call", id: "12" }), [CALL, TRANSCRIPT]);
  assert.deepEqual(refreshed({ kind: "transcript", id: "12" }), [TRANSCRIPT]);
  assert.deepEqual(refreshed({ kind: "case", id: "12" }), []);
  assert.deepEqual(refreshed({ kind: "call", id: "1" }), []);
});

test("the stream names the ids of the queries and listeners, and the kinds that are followed", () => {
  followsKind("GET /v1/labels", "label");
  const heard: string[] = [];
  listeners.add({ ids: ["anna"], kinds: ["views"], handle: ({ kind }) => void heard.push(kind) });
  const sources = [CALL, TRANSCRIPT].map((operation) => ({
    operation,
    params: () => ({ id: "12" }),
  }));
  const other = { operation: "GET /v1/assist/{id}", params: () => ({ id: "13" }) };
  assert.deepEqual(topicsOf([...sources, other]), {
    ids: ["12", "anna"],
    kinds: ["label", "views"],
  });
  assert.ok(
    concerns({ kind: "label", id: "7" }, { operation: "GET /v1/labels", params: () => ({}) }),
  );
  notify({ kind: "inbox", id: "anna.12" });
  notify({ kind: "inbox", id: "ben.12" });
  notify({ kind: "views", id: "" });
  assert.deepEqual(heard, ["inbox", "views"]);
});

test("a pacer runs its burst at once, and then the last action of each interval", (context) => {
  let now = 1000;
  const timers: { run: () => void; ms: number }[] = [];
  context.mock.method(Date, "now", () => now);
  context.mock.method(globalThis, "setTimeout", (run: () => void, ms = 0) =>
    timers.push({ run, ms }),
  );
  context.mock.method(globalThis, "clearTimeout", () => {});
  const pacer = new Pacer(2, 500);
  const done: number[] = [];
  for (const number of [1, 2, 3, 4]) pacer.run(() => done.push(number));
  assert.deepEqual(done, [1, 2]);
  assert.deepEqual(
    timers.map(({ ms }) => ms),
    [500],
  );
  now += 500;
  timers[0]?.run();
  pacer.run(() => done.push(5));
  assert.deepEqual(done, [1, 2, 4]);
  pacer.flush();
  assert.deepEqual(done, [1, 2, 4, 5]);
});
