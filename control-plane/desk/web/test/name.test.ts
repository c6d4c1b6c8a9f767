import assert from "node:assert/strict";
import { test } from "node:test";
import { toName } from "../src/platform/name";

test("a typed title becomes a name, and a valid name stays as it is", () => {
  const names = ["Returns policy", " Café & bar! ", "Returns_v1.2"].map((text) => toName(text));
  assert.deepEqual(names, ["returns-policy", "cafe-bar", "Returns_v1.2"]);
  assert.equal(toName("Returns_v1.2", true), "returns-v1-2");
});
