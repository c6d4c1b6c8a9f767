import assert from "node:assert/strict";
import { test } from "node:test";
import type { Schemas } from "../src/platform/api";
import { positionOf } from "../src/records/conversations/order";

type Conversation = Schemas["ConversationView"];

const MINUTE = 60_000;

const waiting = (id: string, minute: number, replyMinutes: number, more = {}) =>
  ({
    id,
    updated_at: minute * MINUTE,
    waiting_since: minute * MINUTE,
    ranked_since: minute * MINUTE,
    due_at: (minute + replyMinutes) * MINUTE,
    transferred_by: null,
    ...more,
  }) as Conversation;

const sorted = (rows: Conversation[], order?: string) =>
  [...rows]
    .sort((left, right) => positionOf(left, "mine", order) - positionOf(right, "mine", order))
    .map(({ id }) => id);

test("a chat whose visitor writes again moves above a voicemail that is due later", () => {
  const voicemail = waiting("voicemail", 100, 120);
  const answered = waiting("chat", 105, 2, { waiting_since: null, ranked_since: null });
  assert.deepEqual(sorted([answered, voicemail]), ["voicemail", "chat"]);
  const rows = [voicemail, waiting("chat", 110, 2)];
  assert.deepEqual(sorted(rows), ["chat", "voicemail"]);
  assert.deepEqual(sorted(rows, "waiting"), ["voicemail", "chat"]);
  assert.deepEqual(sorted(rows, "newest"), ["chat", "voicemail"]);
});

test("a transferred chat leads Mine, and a high priority has its head start", () => {
  const high = waiting("high", 100, 30, { ranked_since: 40 * MINUTE });
  const transferred = waiting("transferred", 120, 2, { transferred_by: "ben" });
  const rows = [waiting("chat", 110, 2), high, transferred];
  assert.deepEqual(sorted(rows), ["transferred", "high", "chat"]);
});
