import assert from "node:assert/strict";
import { test } from "node:test";
import { slugOf } from "../src/features/knowledge/slug";
import { toName } from "../src/platform/name";

test("a typed title becomes a name, and a valid name stays as it is", () => {
  const names = ["Returns policy", " Café & bar! ", "Returns_v1.2"].map((text) => toName(text));
  assert.deepEqual(names, ["returns-policy", "cafe-bar", "Returns_v1.2"]);
  assert.equal(toName("Returns_v1.2", true), "returns-v1-2");
});

test("every title gives an article a valid name of its own", () => {
  assert.equal(slugOf("Größe & Café: what's new?"), "grosse-cafe-whats-new");
  const titles = [
    "如何退货",
    "如何退款",
    "iPhone 退货",
    "iPhone 退款",
    "سياسة الإرجاع",
    "?",
    "a ".repeat(99),
  ];
  const slugs = titles.map(slugOf);
  for (const slug of slugs) assert.match(slug, /^[a-z\d][a-z\d-]{0,58}[a-z\d]$/);
  assert.equal(new Set(slugs).size, titles.length);
});
