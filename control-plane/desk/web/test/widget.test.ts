// Runs the committed bundles against the few browser objects that they touch before they draw.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { runInNewContext } from "node:vm";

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
