import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { runInNewContext } from "node:vm";
import { formats } from "../widget/times";

/** Runs a committed bundle against the few browser objects that it touches before it draws. */
const run = (name: string, globals: object) =>
  runInNewContext(readFileSync(`control-plane/desk/web/dist/${name}`, "utf8"), globals);

test("a link to the chat page, whose author knows its secret, starts no conversation", () => {
  const window = {};
  run("chat.js", {
    window,
    parent: window,
    document: { documentElement: {} },
    location: { hash: "#secret=known&language=en", pathname: "/chat/web" },
    URLSearchParams,
    AbortController,
    addEventListener() {},
    fetch: () => assert.fail("it sent the secret"),
  });
});

test("an image that is named currentScript does not choose the chat's server", () => {
  const document = { currentScript: { src: "https://other.example/x.png", dataset: {} } };
  assert.throws(
    () => run("widget.js", { document, URL, HTMLScriptElement: class {} }),
    /needs a classic script tag/,
  );
});

test("opening hours are split at the visitor's midnight, and equal days share a row", () => {
  // 2027-03-01 is a Monday, in whichever time zone this runs.
  const at = (day: number, hour: number) => +new Date(2027, 2, day, hour);
  const times = formats("en-GB", () => at(2, 20));
  const rows = times.week([
    [at(2, 10), at(2, 18)],
    [at(4, 22), at(5, 11)],
    [at(5, 14), at(5, 16)],
    [at(8, 10), at(8, 18)],
  ]);
  assert.deepEqual(
    rows.map(({ days, hours }) => [days, hours]),
    [
      ["Monday – Tuesday", "10:00–18:00"],
      ["Wednesday", ""],
      ["Thursday", "22:00–00:00"],
      ["Friday", "00:00–11:00\n14:00–16:00"],
      ["Saturday – Sunday", ""],
    ],
  );
  const days = [at(2, 23), at(3, 1), at(4, 9), at(9, 9)].map(times.day);
  assert.deepEqual(days, ["today", "tomorrow", "Thursday", "9 March"]);
});
