import assert from "node:assert/strict";
import { test } from "node:test";
import type { Pop } from "../src/api";
import { alone, drainSteps, groupBySite, isDown, servingCount, siteState } from "../src/sites";

const FRANKFURT = { city: "Frankfurt", latitude: 50.11, longitude: 8.68 };

const pop = (id: string, site: string | null, fields: Partial<Pop> = {}): Pop => ({
  id,
  site,
  region: "eu",
  partner: null,
  version: "0.4.0",
  location: null,
  state: "serving",
  detail: "serving",
  cordoned: false,
  finding: null,
  silent_ms: 0,
  calls: 10,
  calls_limit: 100,
  busy_percent: 5,
  good_audio: 1,
  unguarded: 0,
  ...fields,
});

test("POPs without a site stay as they are", () => {
  const pops = [pop("fra1", null), pop("ams1", null, { state: "lost" })];
  assert.deepEqual(groupBySite(pops), pops.map(alone));
  assert.deepEqual(groupBySite(pops).map(siteState)[1], { tone: "danger", word: "Lost" });
});

test("a site is the POPs of one region that name it", () => {
  const pops = [pop("a", "x"), pop("x", null), pop("b", "x", { region: "us" }), pop("c", "x")];
  const sites = groupBySite(pops).map(({ id, members }) => [id, ...members.map((pop) => pop.id)]);
  assert.deepEqual(sites, [
    ["site:x", "a", "c"],
    ["x", "x"],
    ["site:x", "b"],
  ]);
});

test("a site has the state of its worst member, and the totals of those that run", () => {
  const [site] = groupBySite([
    pop("fra1", "fra", { calls: 30, busy_percent: 40 }),
    pop("fra2", "fra", { good_audio: 0.6, location: FRANKFURT }),
    pop("fra3", "fra", { state: "lost", calls_limit: null }),
  ]);
  assert.ok(site && !isDown(site));
  assert.deepEqual(siteState(site), { tone: "danger", word: "1 lost" });
  assert.equal(servingCount(site.members), 2);
  assert.deepEqual(
    [site.calls, site.calls_limit, site.busy_percent, site.good_audio, site.location],
    [40, 200, 40, 0.9, FRANKFURT],
  );
});

test("a site's capacity is unknown while a member does not answer", () => {
  const [site] = groupBySite([pop("fra1", "fra"), pop("fra2", "fra", { calls_limit: null })]);
  assert.equal(site?.calls_limit, null);
});

test("a site's members are all cordoned before the first is drained", () => {
  const member = (id: string, fields = {}) => ({ id, fenced: false, draining: false, ...fields });
  const members = [
    member("a"),
    member("b", { draining: true }),
    member("c", { fenced: true }),
    member("d"),
  ];
  assert.deepEqual(
    drainSteps(members).map(([verb, pop]) => `${verb} ${pop.id}`),
    ["cordon a", "cordon d", "drain a", "drain b", "drain d"],
  );
});
