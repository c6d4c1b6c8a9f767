import assert from "node:assert/strict";
import { test } from "node:test";
import { target, url } from "ui";
import { plainText } from "../src/features/knowledge/plain";
import { Linked } from "../src/platform/linked";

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

test("an article's excerpt has no marks of Markdown", () => {
  const text =
    "## Returns\n**Free** for [members](https://a.example), 2 * 3 #4 ![A label](/files/images/1)";
  assert.equal(plainText(text), "Returns\nFree for members (https://a.example), 2 * 3 #4");
  const table = "| Country | Price |\n|---|--:|\n| Austria | 7\\* |";
  assert.equal(plainText(table), "Country · Price\nAustria · 7*");
});
