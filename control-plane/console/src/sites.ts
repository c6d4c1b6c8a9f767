// Combines the POPs of a site, so that lists and the map show them as one.
import type { State } from "ui";
import type { Pop } from "./api";
import { sum } from "./format";
import { popState, worstFirst } from "./status";

/** Marks the name of a site where that of a POP is expected, as in meshctl. */
export const SITE_PREFIX = "site:";

/** The totals of its members, with the state of the worst. A POP without a site is its only member. */
export interface Site extends Pop {
  name: string;
  /** Worst first. */
  members: Pop[];
}

const live = (pops: Pop[]) => pops.filter((pop) => pop.state !== "lost");

export const callsAt = (pops: Pop[]) => sum(live(pops).map((pop) => pop.calls));
export const servingCount = (pops: Pop[]) => pops.filter((pop) => pop.state === "serving").length;
export const hasMembers = (site: Site) => site.id.startsWith(SITE_PREFIX);
export const isDown = (site: Site) => live(site.members).length === 0;
export const alone = (pop: Pop): Site => ({ ...pop, name: pop.id, members: [pop] });

/** A sum is unknown if one of its terms is. */
const total = (values: (number | null)[]) =>
  values.length === 0 || values.includes(null) ? null : sum(values.map(Number));

function goodAudio(pops: Pop[]): number | null {
  const rated = pops.filter((pop) => pop.good_audio !== null);
  const weight = (pop: Pop) => Math.max(1, pop.calls);
  const good = sum(rated.map((pop) => weight(pop) * (pop.good_audio ?? 0)));
  return rated.length ? good / sum(rated.map(weight)) : null;
}

export function combine(name: string, pops: Pop[]): Site | undefined {
  const members = worstFirst(pops);
  if (!members[0]) return undefined;
  const running = live(pops);
  const loads = running.flatMap((pop) => pop.busy_percent ?? []);
  const distinct = (values: string[]) => [...new Set(values)].filter(Boolean).join(", ");
  return {
    ...members[0],
    id: SITE_PREFIX + name,
    name,
    members,
    region: distinct(pops.map((pop) => pop.region)),
    version: distinct(pops.map((pop) => pop.version)),
    location: pops.find((pop) => pop.location)?.location ?? null,
    calls: callsAt(pops),
    calls_limit: total(
      running.filter((pop) => pop.state !== "standby").map((pop) => pop.calls_limit),
    ),
    unguarded: total(running.map((pop) => pop.unguarded)),
    busy_percent: loads.length ? Math.max(...loads) : null,
    good_audio: goodAudio(running),
  };
}

/** Keeps the order of each site's first POP. The same name in two regions is two sites. */
export function groupBySite(pops: Pop[]): Site[] {
  const groups = new Map<string, [Pop, ...Pop[]]>();
  for (const pop of pops) {
    const key = pop.site ? `${pop.region} ${pop.site}` : pop.id;
    groups.set(key, [...(groups.get(key) ?? []), pop]);
  }
  return [...groups.values()].map(
    (members) => (members[0].site && combine(members[0].site, members)) || alone(members[0]),
  );
}

/** Counts the members in the worst state, unless all are in it. */
export function siteState(site: Site): State {
  const { tone, word } = popState(site);
  const alike = site.members.filter((pop) => pop.state === site.state).length;
  const isPartial = site.state !== "serving" && alike < site.members.length;
  return { tone, word: isPartial ? `${alike} ${site.state}` : word };
}

/** Tells whether a POP is the one with this id, or a member of this `site:NAME`. */
export const belongsTo = (id: string, pop: { pop_id: string; site: string }) =>
  id === pop.pop_id || (!!pop.site && id === SITE_PREFIX + pop.site);

/**
 * Returns the orders that drain a site. All members are cordoned first, or the calls of one would move to the
 * next. A cordon would end a drain that has begun.
 */
export function drainSteps<T extends { fenced: boolean; draining: boolean }>(members: T[]) {
  const running = members.filter((pop) => !pop.fenced);
  return [
    ...running.filter((pop) => !pop.draining).map((pop) => ["cordon", pop] as const),
    ...running.map((pop) => ["drain", pop] as const),
  ];
}
