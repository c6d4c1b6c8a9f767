import assert from "node:assert/strict";
import { test } from "node:test";
import {
  around,
  distance,
  fit,
  MAX_MARKERS,
  MAX_SCALE,
  MERGE_DISTANCE,
  merge,
  overlap,
  project,
  Space,
  toPixels,
} from "../src/map/layout";

const SIZE = { width: 806, height: 348 };
const FRANKFURT = project(50.1, 8.7);
const AMSTERDAM = project(52.4, 4.9);
const SYDNEY = project(-33.9, 151.2);
const MANY = Array.from({ length: 200 }, (_, i) =>
  project(((i * 37) % 100) - 40, ((i * 101) % 280) - 130),
);

const pairs = <T>(items: T[]) => items.flatMap((a, i) => items.slice(i + 1).map((b) => ({ a, b })));

test("neighbours merge on the world map, and part when it zooms to them", () => {
  const pops = [FRANKFURT, SYDNEY, AMSTERDAM];
  const groups = (focus: typeof pops) =>
    merge(pops, (pop) => toPixels(pop, fit(focus, SIZE))).map((marker) => marker.members);
  assert.deepEqual(groups(pops), [[FRANKFURT, AMSTERDAM], [SYDNEY]]);
  assert.equal(groups([FRANKFURT, AMSTERDAM]).length, 3);
});

test("one POP, or none, gives a usable viewport", () => {
  const view = fit([SYDNEY], SIZE);
  assert.equal(view.scale, MAX_SCALE);
  assert.ok(distance(toPixels(SYDNEY, view), { x: 403, y: 174 }) < 0.01);
  assert.ok(fit([], SIZE).scale < 1);
});

test("200 POPs are all on the map, and no marker or label covers another", () => {
  const view = fit(MANY, SIZE);
  const markers = merge(MANY, (pop) => toPixels(pop, view));
  assert.ok(markers.length <= MAX_MARKERS);
  assert.equal(markers.flatMap((marker) => marker.members).length, 200);
  assert.ok(pairs(markers).every(({ a, b }) => distance(a, b) >= MERGE_DISTANCE));
  const dots = markers.map((marker) => around(marker, 12));
  const space = new Space(SIZE, [...dots]);
  const labels = markers.flatMap(
    (marker) => space.beside(marker, { width: 50, height: 14 }, 13, marker) ?? [],
  );
  assert.ok(labels.length > 10);
  assert.ok(pairs([...dots, ...labels]).every(({ a, b }) => !overlap(a, b)));
  for (const { x, y, width, height } of [...dots, ...labels]) {
    assert.ok(x >= 0 && y >= 0 && x + width <= SIZE.width && y + height <= SIZE.height);
  }
});
