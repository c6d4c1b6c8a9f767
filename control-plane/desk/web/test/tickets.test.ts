import assert from "node:assert/strict";
import { test } from "node:test";
import type { Item } from "voxmesh";
import { agentsOf, outcomesOf, partsOf, waitOf } from "../src/records/calls/tickets";
import { callInId, dueSteps } from "../src/records/tickets/older-nodes";
import {
  type Action,
  INITIAL,
  notesOf,
  reduce,
  type State,
  startOf,
} from "../src/records/tickets/state";

/** As a node of 0.3.0 sends it. */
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
const due = (state: State, ...items: Item[]) => dueSteps(state, items).map(({ type }) => type);

const LEAD = item({ state: "offered", data: { desk_campaign: "spring" } });
const CHAT = item({ ticket: "constructor", channel: "chat", state: "wrap_up" });
const OUTBOUND = item({ ticket: "out-1", kind: "outbound", dial: "ringing", call: "CA7c" });

test("a call keeps its start through a hold and a chat, but not into its wrap-up", () => {
  const held = item({ state: "held", since: 20 });
  const resumed = item({ since: 30 });
  const chat = item({ ticket: "chat", channel: "chat", since: 25 });
  const state = run(items(item({})), items(chat, held), items(chat, resumed));
  const later = [held, resumed, item({ state: "wrap_up", since: 40 })];
  assert.deepEqual(
    later.map((one) => startOf(state, one)),
    [10, 10, 40],
  );
  const next = item({ ticket: "CA6c-1", since: 50 });
  assert.equal(startOf(reduce(state, items(next)), next), 50);
});

test("a direct call starts when it is first active", () => {
  const active = (id: string, now: number): Action => ({ type: "direct call", id, now });
  assert.equal(run(active("a", 10), items(), active("a", 20)).answered?.at, 10);
  assert.equal(run(active("a", 10), active("b", 30)).answered?.at, 30);
});

test("a step is remembered as long as its ticket", () => {
  const begun = run(
    items(CHAT),
    { type: "step began", ticket: CHAT.ticket, key: "done" },
    items(CHAT),
  );
  assert.deepEqual(notesOf(begun, CHAT.ticket).steps, ["done"]);
  assert.deepEqual(reduce(begun, items()).notes, {});
});

test("the page steps in only for older nodes and an older desk", () => {
  assert.deepEqual(due(INITIAL, LEAD, CHAT, OUTBOUND), ["accept", "done", "transcribe"]);
  const lead = { ...LEAD, data: { desk_campaign: "spring", auto_answer: true } };
  assert.deepEqual(due(INITIAL, lead), ["accept"]);
  assert.deepEqual(due(INITIAL, { ...LEAD, auto_answer: false }), ["accept"]);
  const current = [lead, OUTBOUND].map((one) => ({ ...one, auto_answer: true }));
  assert.deepEqual(due(INITIAL, ...current), []);
  assert.deepEqual(current.map(callInId), [undefined, undefined]);
});

test("for an older node it answers each offer of a lead once, and no transfer", () => {
  const { key = "" } = dueSteps(INITIAL, [LEAD])[0] ?? {};
  const state = run({ type: "step began", ticket: LEAD.ticket, key }, items(LEAD));
  assert.deepEqual(due(state, LEAD), []);
  assert.deepEqual(due(state, { ...LEAD, since: 99 }), ["accept"]);
  assert.deepEqual(
    due(state, { ...LEAD, ticket: "CA5b-2" }, { ...LEAD, since: 99, data: null }),
    [],
  );
});

test("a step that has failed is due again", () => {
  const step = { ticket: OUTBOUND.ticket, key: "transcribe" };
  const began = run({ type: "step began", ...step });
  assert.deepEqual(due(began, OUTBOUND), []);
  assert.deepEqual(due(reduce(began, { type: "step failed", ...step }), OUTBOUND), ["transcribe"]);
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
