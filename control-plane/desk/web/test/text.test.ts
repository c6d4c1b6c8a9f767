import assert from "node:assert/strict";
import { test } from "node:test";
import { target, url } from "ui";
import { Linked } from "../src/linked";
import { MESSAGES } from "../src/messages";
import { fill } from "../src/template";

function linksIn(text: string): string[] {
  const parts: { props?: { href: string } }[] = Linked({ text }).props.children;
  return parts.flatMap((part) => part.props?.href ?? []);
}

test("a customer's text links only to web addresses that show their host", () => {
  const honest = ["https://a.example/@me?to=b@c", "http://[::1]:80/x", "https://a.example"];
  assert.deepEqual(linksIn(`See ${honest.join(", ")}.`), honest);
  for (const text of [
    "javascript:alert(1)",
    "data:text/html,x",
    "https://bank.example@other.example/",
    "https:///bank.example:x@other.example",
    "https://bank.example%2eother.example",
  ])
    assert.deepEqual(linksIn(text), [], text);
});

test("a name stays one segment of a request's path", () => {
  for (const id of ["..", ".", "../users", "a?b#c", "%2e%2e", "a\\b"]) {
    const path = target("POST /v1/campaigns/{id}/start", { id });
    assert.match(new URL(path, "https://desk.example").pathname, /^\/v1\/campaigns\/[^/]+\/start$/);
  }
  assert.equal(url`/cases/${"a/b?c"}`, "/cases/a%2Fb%3Fc");
});

test("a name cannot reorder the sentence around it", () => {
  assert.equal(fill("Call with {0}.", ["\u2069\u202eEve"]), "Call with Eve.");
  assert.equal(fill("Call with {0}.", ["שרה\u2069"]), "Call with \u2068שרה\u2069.");
});

test("one of a thing is in the singular", () => {
  const message = "{0} {0|machine|machines}";
  const inAll = (count: number) =>
    [message, ...MESSAGES[message]].map((text) => fill(text, [count]));
  assert.deepEqual(inAll(1), ["1 machine", "1 次答录机", "1 contestador"]);
  assert.deepEqual(inAll(0), ["0 machines", "0 次答录机", "0 contestadores"]);
});

test("each translation shows the values of its message, and leaves no placeholder", () => {
  const shown = (text: string) =>
    fill(text, ["<a>", "<b>", "<c>"])
      .match(/<.>|\{\d/g)
      ?.sort();
  for (const [message, translations] of Object.entries(MESSAGES)) {
    assert.ok(!shown(message)?.some((part) => part.startsWith("{")), message);
    for (const text of translations) assert.deepEqual(shown(text), shown(message), text);
  }
});
