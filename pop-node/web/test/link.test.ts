import assert from "node:assert/strict";
import { test } from "node:test";
import { isLocal } from "../example/link";

test("only a link that stays on this machine signs in without a click", () => {
  const check = (link: string, node = "ws://127.0.0.1:8444/centre/v1") =>
    isLocal(new URLSearchParams(link), node);
  assert.ok(check("pop=ws://127.8.1.1:8080&pop=ws://localhost&centre=ws://[::1]:1/centre/v1"));
  assert.ok(!check("pop=ws://127.0.0.1", "wss://node.example/centre/v1"));
  for (const host of ["a.example", "127.0.0.1.example", "127.0.0.1:1@a.example"]) {
    assert.ok(!check(`pop=ws://127.0.0.1&pop=wss://${host}`), host);
    assert.ok(!check(`centre=wss://${host}/centre/v1`), host);
  }
});
