import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { test } from "node:test";
import { quote, shell, visible } from "ui";
import { clock, list, matches, moment, percent, preciseClock, span, words } from "../src/format";

test("characters that hide or reorder text are spelled out, and letters are kept", () => {
  assert.equal(
    visible("+49\u202e321\u200b\u001b[2J\r"),
    "+49<U+202E>321<U+200B><U+001B>[2J<U+000D>",
  );
  assert.equal(visible("São Paulo\nשלום"), "São Paulo\nשלום");
});

test("a shell reads a quoted argument as exactly that text", () => {
  for (const text of [
    "a b",
    "$(echo x)",
    "`echo x`",
    "it's",
    "\\'; echo x; '",
    "*",
    "~",
    "#",
    "",
    "a|b&c",
  ]) {
    const printed = execFileSync("sh", ["-c", `printf '[%s]' ${quote(text)}`], {
      encoding: "utf8",
    });
    assert.equal(printed, `[${text}]`);
  }
});

test("a value in a command is never a second line or an option", () => {
  assert.equal(shell`meshctl calls find ${"+4930123456"}`, "meshctl calls find +4930123456");
  assert.equal(shell`ladder ${"a\nreboot"}`, "ladder 'a<U+000A>reboot'");
  assert.equal(shell`ladder ${"--config=x"}`, "ladder -- '--config=x'");
});

test("a share is not rounded to all or nothing", () => {
  assert.deepEqual([0, 0.0001, 0.031, 0.9999, 1, null].map(percent), [
    "0%",
    "0.1%",
    "3.1%",
    "99.9%",
    "100%",
    undefined,
  ]);
});

test("times read as on a clock, and moments of other days have their date", () => {
  assert.deepEqual([-5, 59_999, 221_000, 3_821_000].map(clock), [
    "0:00",
    "0:59",
    "3:41",
    "1:03:41",
  ]);
  assert.equal(preciseClock(112_008.7), "1:52.008");
  assert.deepEqual([42_000, 600_000, 43_200_000, 950_400_000].map(span), [
    "42 s",
    "10 min",
    "12 h",
    "11 days",
  ]);
  const now = Date.parse("2027-01-31T00:10:00Z");
  assert.equal(moment(now - 60_000, now), "00:09:00");
  assert.equal(moment(now - 3_600_000, now), "2027-01-30 23:10:00");
});

test("identifiers and lists read as words", () => {
  assert.equal(words("calls_to_closed_pop"), "Calls to closed POP");
  assert.equal(list(["a", "b", "c", "d", "e"], 3), "a, b and 3 more");
  assert.ok(matches("", "fra1") && matches("LON fra", "fra1") && !matches("lon ", "fra1"));
});
