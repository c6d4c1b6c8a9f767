// The geometry of the map: which part of the world it shows, and where markers and labels go.
import type { Size } from "ui";

export interface Point {
  x: number;
  y: number;
}
export type Box = Point & Size;
export interface Marker<T> extends Point {
  members: [T, ...T[]];
}

/** Maps the coordinates of world.svg to pixels: multiply by `scale`, then add `x` and `y`. */
export interface Viewport extends Point {
  scale: number;
}

const WORLD = { width: 1440, height: 592 };
/** Beyond this the coast lines are too coarse. */
export const MAX_SCALE = 5;
const MARGIN = { x: 56, y: 56 };
/** Markers that are closer, in pixels, would overlap. */
export const MERGE_DISTANCE = 22;
export const MAX_MARKERS = 20;
const DIRECTIONS = [-1, 0, 1]
  .flatMap((y) => [0, 1, -1].map((x) => ({ x, y })))
  .filter(({ x, y }) => x || y);

export const project = (latitude: number, longitude: number): Point => ({
  x: (longitude + 180) * 4,
  y: (90 - latitude) * 4,
});

export const toPixels = ({ x, y }: Point, view: Viewport): Point => ({
  x: x * view.scale + view.x,
  y: y * view.scale + view.y,
});

/** Returns the viewport that shows all points, or the whole world if there are none. */
export function fit(points: Point[], size: Size, maxScale = MAX_SCALE): Viewport {
  const xs = points.length ? points.map((point) => point.x) : [200, WORLD.width - 80];
  const ys = points.length ? points.map((point) => point.y) : [130, WORLD.height - 100];
  const extent = (values: number[]) => Math.max(...values) - Math.min(...values);
  const middle = (values: number[]) => Math.min(...values) + extent(values) / 2;
  const across = Math.max(1, size.width - 2 * MARGIN.x) / extent(xs);
  const down = Math.max(1, size.height - 2 * MARGIN.y) / extent(ys);
  const scale = Math.min(across, down, maxScale);
  return { scale, x: size.width / 2 - middle(xs) * scale, y: size.height / 2 - middle(ys) * scale };
}

export const distance = (a: Point, b: Point) => Math.hypot(a.x - b.x, a.y - b.y);

/**
 * Merges items that would overlap, and more distant ones if there would be too many markers.
 * A marker stays at its first member, so it does not wander.
 */
export function merge<T>(
  items: T[],
  place: (item: T) => Point,
  within = MERGE_DISTANCE,
): Marker<T>[] {
  const markers: Marker<T>[] = [];
  for (const item of items) {
    const point = place(item);
    const near = markers.find((marker) => distance(marker, point) < within);
    if (near) near.members.push(item);
    else markers.push({ ...point, members: [item] });
  }
  return markers.length > MAX_MARKERS ? merge(items, place, within * 1.2) : markers;
}

export const overlap = (a: Box, b: Box) =>
  a.x < b.x + b.width && b.x < a.x + a.width && a.y < b.y + b.height && b.y < a.y + a.height;

export const around = ({ x, y }: Point, width: number, height = width): Box => ({
  x: x - width / 2,
  y: y - height / 2,
  width,
  height,
});

/** Hands out the free space of the map, first come, first served. */
export class Space {
  constructor(
    private readonly size: Size,
    private readonly taken: Box[],
  ) {}

  /** Reserves the first of the boxes that is inside the map and covers nothing. */
  take(...candidates: Box[]): Box | undefined {
    const { width, height } = this.size;
    const isInside = (box: Box) =>
      box.x >= 0 && box.y >= 0 && box.x + box.width <= width && box.y + box.height <= height;
    const box = candidates.find(
      (box) => isInside(box) && !this.taken.some((other) => overlap(box, other)),
    );
    if (box) this.taken.push(box);
    return box;
  }

  /** Reserves room for a label next to a marker, as far as possible from the point `busy`. */
  beside(marker: Point, label: Size, gap: number, busy: Point): Box | undefined {
    const places = DIRECTIONS.map(({ x, y }) => {
      const centre = {
        x: marker.x + x * (gap + label.width / 2),
        y: marker.y + y * (gap + label.height / 2),
      };
      const nearness = (x * (busy.x - marker.x) + y * (busy.y - marker.y)) / Math.hypot(x, y);
      return {
        box: around(centre, label.width, label.height),
        cost: nearness + (x && y ? distance(marker, busy) / 2 : 0),
      };
    });
    return this.take(...places.sort((a, b) => a.cost - b.cost).map((place) => place.box));
  }
}

/** Returns a link's curve, which bows upwards, and the point at its middle. */
export function arc(a: Point, b: Point): { path: string; middle: Point } {
  const bow = a.x < b.x ? 0.16 : -0.16;
  const x = (a.x + b.x) / 2 + (b.y - a.y) * bow;
  const y = (a.y + b.y) / 2 - (b.x - a.x) * bow;
  const middle = { x: (a.x + b.x) / 4 + x / 2, y: (a.y + b.y) / 4 + y / 2 };
  return { path: `M${a.x} ${a.y}Q${x} ${y} ${b.x} ${b.y}`, middle };
}
