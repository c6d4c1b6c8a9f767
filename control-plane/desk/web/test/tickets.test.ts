import assert from "node:assert/strict";
import { test } from "node:test";
import type { Item } from "voxmesh";
import { agentsOf, outcomesOf, partsOf, waitOf } from "../src/records/calls/tickets";
import { type Action, INITIAL, reduce } from "../src/records/tickets/state";

const item = (fields: Partial<Item>) =>
  ({
    ticket: "CA5b-1",
    channel: "voice",
    kind: "inbound",
    state: "active",
    since: 10,
    ...fields,
  }) as Item;

const items = (...items: Item[]): Action => ({ type: "items", items });
const run = (...actions: Action[]) => actions.reduce(reduce, INITIAL);

test("a direct call starts when it is first active", () => {
  const active = (id: string, now: number): Action => ({ type: "direct call", id, now });
  assert.equal(run(active("a", 10), items(), active("a", 20)).answered?.at, 10);
  assert.equal(run(active("a", 10), active("b", 30)).answered?.at, 30);
});

test("a refusal stays until the agent's next call", () => {
  const refused = run(items(item({})), { type: "refusal", message: "Busy" });
  const chat = item({ ticket: "chat", channel: "chat" });
  assert.equal(reduce(refused, items(item({ state: "held" }), chat)).refusal, "Busy");
  assert.equal(reduce(refused, items(item({ ticket: "CA6c-1" }))).refusal, "");
});

test("a transferred call has both agents, both outcomes and both waits", () => {
  const answered = {
    kind: "inbound",
    result: "answered",
    entered_at: 0,
    talk_ms: 50_000,
    hold_ms: 0,
  };
  const call = {
    tickets: [
      {
        ...answered,
        agent: "anna",
        wait_ms: 16_000,
        disposition: "Follow-up",
        ended_by: "transfer",
      },
      { kind: "consultation", result: "no_answer", agent: "cleo", wait_ms: 9000 },
      { ...answered, agent: "ben", wait_ms: 3000, disposition: "Resolved" },
    ],
  } as Parameters<typeof waitOf>[0];
  assert.deepEqual(agentsOf(call), ["anna", "ben"]);
  assert.deepEqual(outcomesOf(call), ["Follow-up", "Resolved"]);
  assert.equal(waitOf(call), 19_000);
  const { at, transferredBy } = partsOf(call)[2] ?? {};
  assert.deepEqual([at, transferredBy], [66_000, "anna"]);
});

test("a warm transfer adds no wait, and its agent's part ends after the talk", () => {
  const part = { kind: "inbound", result: "answered", ended_by: "transfer", hold_ms: 0 };
  const call = {
    tickets: [
      { ...part, entered_at: 0, wait_ms: 10, talk_ms: 60 },
      { ...part, entered_at: 30, wait_ms: 20, talk_ms: 50, is_warm_transfer: true },
      { ...part, entered_at: 100, wait_ms: 5, talk_ms: 10 },
    ],
  } as Parameters<typeof waitOf>[0];
  assert.equal(waitOf(call), 15);
  assert.deepEqual(
    partsOf(call).map(({ at }) => at),
    [0, 70, 100],
  );
});
