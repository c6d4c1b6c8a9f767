import assert from "node:assert/strict";
import { test } from "node:test";
import { Watchdog } from "../reconnect";

test("silence takes two timers in a row, and counts only after a first heartbeat", (context) => {
  let due: (() => void) | undefined;
  const schedule = (callback: () => void) => (due = callback);
  context.mock.method(globalThis, "setTimeout", schedule);
  context.mock.method(globalThis, "clearTimeout", () => (due = undefined));
  let silences = 0;
  const watchdog = new Watchdog(() => silences++);
  const miss = () => due?.();
  watchdog.start();
  miss();
  miss();
  watchdog.handleHeartbeat();
  miss();
  watchdog.handleHeartbeat();
  miss();
  assert.equal(silences, 0);
  watchdog.start();
  miss();
  assert.equal(silences, 1);
  context.mock.restoreAll();
});
