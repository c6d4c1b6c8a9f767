import assert from "node:assert/strict";
import { test } from "node:test";
import { findMentions, findTrigger } from "../src/records/conversations/mentions";

const TEAM = ["Agent 1", "Agent 17", "Ann (billing)", "王伟"].map((name) => ({ id: name, name }));

test("a note mentions those whose whole name follows an @", () => {
  const mentioned = (text: string) => findMentions(text, TEAM);
  assert.deepEqual(mentioned("@Agent 17, can you check?"), ["Agent 17"]);
  assert.deepEqual(mentioned("@Agent 1 and @Ann (billing)"), ["Agent 1", "Ann (billing)"]);
  assert.deepEqual(mentioned("请@王伟看一下"), ["王伟"]);
  assert.deepEqual(mentioned("@Agent 18, or mail@Agent 1, or Agent 1"), []);
});

test("@ and / suggest something only at the start of a word", () => {
  const found = (text: string) => findTrigger(text, text.length);
  assert.deepEqual(found("Ask @Agent 1"), { key: "@", words: "Agent 1", start: 4 });
  assert.deepEqual(found("Hello\n/"), { key: "/", words: "", start: 6 });
  for (const mark of "、／・")
    assert.deepEqual(found(`您好。${mark}退款`), { key: "/", words: "退款", start: 3 });
  assert.deepEqual(found("、"), { key: "/", words: "", start: 0 });
  for (const text of [
    "退货、换货",
    "anna@example",
    "https://example.com/a",
    "yes / no",
    "@Ann\nnext line",
  ])
    assert.equal(found(text), undefined, text);
});
