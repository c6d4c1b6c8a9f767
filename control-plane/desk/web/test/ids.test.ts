import assert from "node:assert/strict";
import { test } from "node:test";
import { freeId } from "../src/platform/ids";
import { replaceIds } from "../src/platform/language/ids";

const idOf = (name: string, kind = "queue") => freeId(name, kind, () => false);

test("a name in Latin letters gives a readable id, and one that is an id stays as it is", () => {
  assert.deepEqual(
    ["Returns policy", "Größe & Café: what's new?", "Returns_v1.2", "v1."].map((it) => idOf(it)),
    ["returns-policy", "grosse-cafe-whats-new", "Returns_v1.2", "v1"],
  );
  assert.equal(idOf("Returns_v1.2", "menu"), "returns-v1-2");
});

test("every name gives a valid id of its own", () => {
  const names = ["售后", "售前", "VIP 售后", "VIP 售前", "سياسة الإرجاع", "ฝ่ายขาย", "Đổi trả"];
  const ids = [...names, "?", "📦", "...", "a ".repeat(99)].map((name) => idOf(name));
  for (const id of ids) assert.match(id, /^[a-z][a-z\d-]{0,40}[a-z\d]$/);
  assert.equal(new Set(ids).size, ids.length);
});

test("a message of desk shows names in place of generated ids, and keeps its words", () => {
  const id = idOf("售后");
  const names = { [`queue/${id}`]: "售后 $&", [`queue/${id}-2`]: "二组", "channel/mail": "邮箱" };
  assert.equal(
    replaceIds(`队列${id}, ${id}-2 and queue-00000000 get no mail`, names),
    "队列售后 $&, 二组 and queue-00000000 get no mail",
  );
});

test("an id that is taken gets a number", () => {
  const taken = [idOf("售后"), `${idOf("售后")}-2`];
  assert.equal(
    freeId("售后", "queue", (id) => taken.includes(id)),
    `${taken[0]}-3`,
  );
});
