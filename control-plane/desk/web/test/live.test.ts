import assert from "node:assert/strict";
import { test } from "node:test";
import type { Centre } from "../src/features/live/centre";
import { linesOf } from "../src/features/live/lines";

const chats = {
  queue: "support",
  channel: "web",
  medium: "chat",
  group: "chat",
  waiting_since: 1000,
  overdue: 0,
} as const;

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
