// The steps of a menu or a flow as a graph: their links, their changes and their layout.
import { Graph, layout } from "@dagrejs/dagre";
import { asText, asValues, type Json, renameKey, type Values, withKey } from "../form/shape";

export const START = "start";
export const STEP_SIZE = { width: 228, height: 84 };
const LABEL_HEIGHT = 22;
const LABEL_CHAR_WIDTH = 7;

/** A field of a step that names another. */
export interface Exit {
  label: string;
  path: string[];
}
export type ExitsOf = (step: Values) => Exit[];

export interface Link {
  from: string;
  to: string;
  label: string;
}

export interface Point {
  x: number;
  y: number;
}

const read = (value: Json, [key, ...rest]: string[]): Json =>
  key === undefined ? value : read((value as Values | undefined)?.[key], rest);

/** Removing an entry's field from a list removes the entry. */
function write(value: Json, [key = "", ...rest]: string[], target: string | undefined): Json {
  const inner = rest.length > 0 ? write(read(value, [key]), rest, target) : target;
  if (!Array.isArray(value)) return withKey(asValues(value), key, inner);
  return target === undefined ? value.toSpliced(+key, 1) : value.with(+key, inner);
}

export const linksOf = (steps: Values, exitsOf: ExitsOf): Link[] =>
  Object.entries(steps).flatMap(([from, step]) =>
    exitsOf(asValues(step)).flatMap(({ label, path }) => {
      const to = read(step, path);
      return typeof to === "string" && Object.hasOwn(steps, to) ? { from, to, label } : [];
    }),
  );

/** Returns the step to which the links lead once this one is deleted. */
export function successorOf(steps: Values, name: string) {
  const next = asText(asValues(steps[name]).next);
  return next && next !== name ? next : undefined;
}

/** Returns the exits of the other steps that lead to one. */
export const exitsTo = (steps: Values, exitsOf: ExitsOf, name: string) =>
  Object.entries(withKey(steps, name, undefined)).flatMap(([from, step]) =>
    exitsOf(asValues(step))
      .filter(({ path }) => read(step, path) === name)
      .map((exit) => ({ from, ...exit })),
  );

/** Renames a step and the links to it. Without a new name, it removes the step, and they lead to its next. */
export function replaceStep(
  steps: Values,
  exitsOf: ExitsOf,
  name: string,
  newName?: string,
): Values {
  const target = newName ?? successorOf(steps, name);
  const relink = (step: Json) =>
    exitsOf(asValues(step))
      .filter(({ path }) => read(step, path) === name)
      .reduceRight((changed, { path }) => write(changed, path, target), step);
  const kept = newName ? renameKey(steps, name, newName) : withKey(steps, name, undefined);
  return Object.fromEntries(Object.entries(kept).map(([own, step]) => [own, relink(step)]));
}

export function unusedName(steps: Values, wanted: string) {
  let name = wanted;
  for (let number = 2; Object.hasOwn(steps, name); number++) name = `${wanted}${number}`;
  return name;
}

/** Joins the links between the same two steps into one, with all their labels. */
function joinParallel(links: Link[]): Link[] {
  const joined = new Map<string, Link>();
  for (const link of links) {
    const key = JSON.stringify([link.from, link.to]);
    const labels = [joined.get(key)?.label, link.label];
    joined.set(key, { ...link, label: labels.filter(Boolean).join(", ") });
  }
  return [...joined.values()];
}

/** Returns the links that close a loop, searching depth first from each name in turn. */
function findBackLinks(names: string[], links: Link[]) {
  const found = new Set<Link>();
  const isOnPath = new Map<string, boolean>();
  const visit = (name: string) => {
    if (isOnPath.has(name)) return;
    isOnPath.set(name, true);
    for (const link of links.filter(({ from }) => from === name)) {
      if (isOnPath.get(link.to)) found.add(link);
      else visit(link.to);
    }
    isOnPath.set(name, false);
  };
  names.forEach(visit);
  return found;
}

/**
 * Returns the centres of the steps and of the links' labels, and the points of the links. A link
 * that leads back gets no line: "0 for the main menu" in every step would hide all others, and
 * take most of the layout's time.
 */
export function arrange(names: string[], allLinks: Link[]) {
  const graph = new Graph();
  graph.setGraph({ nodesep: 24, ranksep: 44, marginx: 24, marginy: 24 });
  const ordered = names.toSorted((left, right) => Number(right === START) - Number(left === START));
  const joined = joinParallel(allLinks);
  const backLinks = findBackLinks(ordered, joined);
  // dagre puts the last link of a step on the left, and key 1 belongs there.
  const links = joined.filter((link) => !backLinks.has(link)).reverse();
  // It keeps nodes in objects, so their ids are not the names that users choose.
  const id = (name: string) => `${ordered.indexOf(name)}`;
  for (const name of ordered) graph.setNode(id(name), { ...STEP_SIZE });
  const edges = links.map(({ from, to, label }) => {
    const edge = {
      width: label.length * LABEL_CHAR_WIDTH + 16,
      height: LABEL_HEIGHT,
      labelpos: "c",
    };
    graph.setEdge(id(from), id(to), edge);
    return edge as typeof edge & Point & { points: Point[] };
  });
  layout(graph);
  const { width = 0, height = 0 } = graph.graph();
  const steps = ordered.map((name) => ({
    name,
    ...(graph.node(id(name)) as Point),
    backLinks: [...backLinks].filter(({ from }) => from === name),
  }));
  return {
    width,
    height,
    steps: steps.sort((left, right) => left.y - right.y || left.x - right.x),
    links: links.map((link, index) => ({ ...link, ...(edges[index] as (typeof edges)[0]) })),
  };
}
