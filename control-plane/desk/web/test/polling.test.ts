// Every agent has these modules open all day, so what they ask decides the size of a centre.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";

const MODULES = [
  "features/campaigns/preview.tsx",
  "features/customer/pane.tsx",
  "features/inbox/labels.tsx",
  "features/inbox/list.tsx",
  "features/workspace/page.tsx",
  "platform/api.ts",
  "records/calls/log.tsx",
  "records/calls/screening.tsx",
  "records/calls/transcript.tsx",
  "records/conversations/live.ts",
  "records/conversations/write.tsx",
  "records/tickets/targets.tsx",
];

const queries = MODULES.flatMap((name) => {
  const source = readFileSync(`control-plane/desk/web/src/${name}`, "utf8");
  const calls = source.matchAll(/use(?:Query|LatestQuery|Pages)\(\s*"GET ([^"]+)"([^;]*);/g);
  return [...calls].map(([, path = "", rest = ""]) => ({ path, rest }));
})
  // Only the dialog of a transfer asks for it.
  .filter(({ path }) => path !== "/v1/presence");

test("an open workspace asks only for its campaigns at the default interval", () => {
  const frequent = queries.filter(
    ({ rest }) => !/ONCE|SLOW|INBOX_INTERVAL|_000|useFallbackInterval/.test(rest),
  );
  assert.deepEqual(
    frequent.map(({ path }) => path),
    ["/v1/me/campaigns"],
  );
});

test("the benchmark replays the queries of a workspace that has no connector", () => {
  const benchmark = readFileSync("tests/src/bench/desk/size/workspaces.rs", "utf8");
  const replayed = benchmark.replace(/CALL|CONTACT/g, "{id}").replaceAll("?", '"');
  assert.deepEqual(
    queries.map(({ path }) => path).filter((path) => !replayed.includes(`"${path}"`)),
    ["/v1/contacts/{id}/cards/{connector}"],
  );
});
