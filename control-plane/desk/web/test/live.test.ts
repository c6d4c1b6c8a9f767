import assert from "node:assert/strict";
import { test } from "node:test";
import type { Centre } from "../src/features/live/centre";
import { linesOf } from "../src/features/live/lines";

const chats = { queue: "support", channel: "web", medium: "chat", waiting_since: 1000, overdue: 0 };
const item = (channel: string) => ({ channel, queue: "support", state: "active" });

test("with a router of 0.3.0, Live counts chats neither as calls nor in other queues", () => {
  const totals = { ringing: 0, oldest_s: 9, free_for_calls: 1, talking_s: [5, 5, 5, 5] };
  const centre = {
    queues: new Map([
      ["sales", { ...totals, name: "sales", waiting: 0 }],
      ["support", { ...totals, name: "support", waiting: 3 }],
    ]),
    agents: new Map([
      ["anna", { items: ["chat", "chat", "chat"].map(item) }],
      ["bert", { items: [item("voice")] }],
    ]),
  } as unknown as Centre;
  const open = [{ ...chats, waiting: 2, in_progress: 3 }];
  const lines = linesOf({ centre, open, hours: [], channels: [], now: 10_000 });
  assert.deepEqual(
    lines.map((line) => [line.queue, line.channel, line.waiting, line.inProgress, line.free]),
    [
      ["sales", "voice", 0, 0, 1],
      ["support", "voice", 1, 1, 1],
      ["support", "chat", 2, 3, undefined],
    ],
  );
});

test("Live shows the chats of another service, and counts its own only once", () => {
  const chat = { waiting: 10, ringing: 0, oldest_s: 9, overdue: 0, in_progress: 1, free: 0 };
  const queues = new Map([["support", { name: "support", channels: { chat } }]]);
  const centre = { queues, agents: new Map() } as unknown as Centre;
  for (const open of [[], [{ ...chats, waiting: 10, in_progress: 1 }]]) {
    const lines = linesOf({ centre, open, hours: [], channels: [], now: 10_000 });
    assert.deepEqual(
      lines.map((line) => `${line.channel} ${line.waiting}`),
      ["voice 0", "chat 10"],
    );
  }
});
