import { useState } from "preact/hooks";
import { Button, Card, Segmented, type Size, Sized, Status, type Tone, url } from "ui";
import { navigate, useParam } from "ui/router";
import type { Link, Overview, Pop } from "../api";
import { count, list, millis, percent, plural, span, sum } from "../format";
import { More } from "../page";
import { popState, worstFirst } from "../status";
import {
  arc,
  around,
  type Box,
  distance,
  fit,
  MAX_SCALE,
  type Marker,
  merge,
  overlap,
  project,
  Space,
  toPixels,
} from "./layout";

const SHAPES: Record<Tone, string> = {
  ok: "M-5 0a5 5 0 1 0 10 0 5 5 0 1 0-10 0",
  busy: "M-5.5 0a5.5 5.5 0 1 0 11 0 5.5 5.5 0 1 0-11 0M-2.5 0a2.5 2.5 0 1 1 5 0 2.5 2.5 0 1 1-5 0",
  warn: "M0-7 7 5.5H-7z",
  danger: "M0-7.5 7.5 0 0 7.5-7.5 0z",
  idle: "M-5-5H5V5H-5z",
};
/** The scale of the unzoomed map stops here, so that a small mesh still shows where it is. */
const OVERVIEW_SCALE = 2.5;
/** A generous width of one character of a label, in pixels. */
const CHARACTER = 6.4;
const MAX_LINKS = 30;
/** With more links than this, healthy ones are drawn faintly. */
const MAX_BOLD_LINKS = 15;
const MAX_CHIPS = 12;
const MAX_NOTES = 2;
const MAX_UNPLACED = 4;

type PopMarker = Marker<Pop>;
interface Line {
  key: string;
  a: PopMarker;
  b: PopMarker;
  link: Link;
  calls: number;
}

const position = ({ location }: Pop) => project(location?.latitude ?? 0, location?.longitude ?? 0);
const callsAt = (pops: Pop[]) => sum(pops.map((pop) => (pop.state === "lost" ? 0 : pop.calls)));
const ids = (pops: Pop[]) => pops.map((pop) => pop.id);

/** Combines the links between the same two markers. The first of them, the worst, speaks for all. */
function connect(markers: PopMarker[], links: Link[]): Line[] {
  const markerOf = new Map(
    markers.flatMap((marker) => marker.members.map((pop) => [pop.id, marker])),
  );
  const lines = new Map<string, Line>();
  for (const link of links) {
    const a = markerOf.get(link.from);
    const b = markerOf.get(link.to);
    if (!a || !b || a === b) continue;
    const key = [a.members[0].id, b.members[0].id].sort().join();
    const line = lines.get(key) ?? { key, a, b, link, calls: 0 };
    line.calls += link.calls;
    lines.set(key, line);
  }
  return [...lines.values()];
}

function chipText({ link }: Line, measure: string): string | undefined {
  if (measure === "latency") return millis(link.rtt_ms);
  if (measure !== "loss" && !link.degraded) return undefined;
  if (!link.path) return "No path";
  // The loss is that of the detour, and says nothing about the direct path.
  return link.path.startsWith("via ") ? "Rerouted" : `${percent(link.loss ?? 0)} loss`;
}

/** Returns the two lines that explain a marker with lost POPs. */
function lossNote({ members }: PopMarker, takeovers: Overview["takeovers"]): string[] {
  const lost = members.filter((pop) => pop.state === "lost");
  const moves = takeovers.filter((move) => ids(lost).includes(move.from));
  const ago = lost[0]?.silent_ms ? ` ${span(lost[0].silent_ms)} ago` : "";
  const to = list([...new Set(moves.map((move) => move.to))], 2);
  return [
    `${list(ids(lost), 2)} ${lost.length > 1 ? "were" : "was"} lost${ago}`,
    moves.length
      ? `${plural(sum(moves.map((move) => move.calls)), "call")} moved to ${to}`
      : "No calls have moved so far",
  ];
}

function Note({ marker, box, lines }: { marker: PopMarker; box: Box; lines: string[] }) {
  return (
    <g class="tip">
      <path d={`M${marker.x} ${marker.y}L${box.x + box.width / 2} ${box.y + box.height / 2}`} />
      <rect {...box} rx="8" />
      <text x={box.x + 12} y={box.y + 20} class="title">
        {lines[0]}
      </text>
      <text x={box.x + 12} y={box.y + 37}>
        {lines[1]}
      </text>
    </g>
  );
}

const title = ({ members }: PopMarker) =>
  members.length > 2 ? `${members.length} POPs` : ids(members).join(", ");

function PopDot({
  marker,
  label,
  most,
  zoom,
}: {
  marker: PopMarker;
  label?: Box;
  most: number;
  zoom: (pops: Pop[]) => void;
}) {
  const { members, x, y } = marker;
  const { tone, word } = popState(members[0]);
  const calls = callsAt(members);
  const isMerged = members.length > 1;
  const radius = tone === "danger" ? 12 : 8 + 6 * Math.sqrt(calls / most);
  const canSplit = members.some((pop) => distance(position(pop), position(members[0])) > 0);
  const onClick = (event: MouseEvent) => {
    if (!canSplit) return;
    zoom(members);
    event.preventDefault();
    event.stopPropagation();
  };
  const href = isMerged ? url`/pops?q=${ids(members).join(" ")}` : url`/pops/${members[0].id}`;
  const summary = `${list(ids(members))}: ${isMerged && tone !== "ok" ? `${members[0].id} is ` : ""}${word.toLowerCase()}, ${plural(calls, "call")}`;
  return (
    <a class={`pop ${tone}`} href={href} onClick={onClick}>
      <title>{summary}</title>
      <circle class="halo" cx={x} cy={y} r={radius} />
      {isMerged && <circle class="ring" cx={x} cy={y} r="10" />}
      <path class="dot" transform={`translate(${x} ${y})`} d={SHAPES[tone]} />
      {label && (
        <text x={label.x + label.width / 2} y={label.y + 11} text-anchor="middle">
          {title(marker)} <tspan>{calls > 0 && count(calls)}</tspan>
        </text>
      )}
    </a>
  );
}

function placeNotes(markers: PopMarker[], takeovers: Overview["takeovers"], space: Space) {
  const lost = markers.filter((marker) => marker.members[0].state === "lost");
  return lost.slice(0, MAX_NOTES).flatMap((marker) => {
    const lines = lossNote(marker, takeovers);
    const width = 24 + CHARACTER * Math.max(...lines.map((line) => line.length));
    const box = space.beside(marker, { width, height: 48 }, 32, { x: marker.x - 1, y: marker.y });
    return box ? [{ marker, box, lines }] : [];
  });
}

function placeChips(lines: Line[], measure: string, space: Space) {
  const chips = lines.map((line) => ({ line, text: chipText(line, measure) ?? "" }));
  return chips
    .filter((chip) => chip.text)
    .slice(0, MAX_CHIPS)
    .flatMap(({ line, text }) => {
      const box = space.take(around(arc(line.a, line.b).middle, 14 + CHARACTER * text.length, 20));
      return box ? [{ line, text, box }] : [];
    });
}

interface WorldProps {
  overview: Overview;
  size: Size;
  measure: string;
  zoomed: string[];
  zoom: (pops: Pop[]) => void;
}

function World({ overview, size, measure, zoomed, zoom }: WorldProps) {
  const located = worstFirst(overview.pops.filter((pop) => pop.location));
  const focus = located.filter((pop) => zoomed.includes(pop.id));
  const view = focus.length
    ? fit(focus.map(position), size, MAX_SCALE)
    : fit(located.map(position), size, OVERVIEW_SCALE);
  const place = (pop: Pop) => toPixels(position(pop), view);
  const isInside = (pop: Pop) =>
    overlap(around(place(pop), 0), { x: 0, y: 0, width: size.width, height: size.height });
  const shown = merge(located.filter(isInside), place);
  const markers = [
    ...shown,
    ...merge(
      located.filter((pop) => !isInside(pop)),
      place,
    ),
  ];
  const lost = ids(overview.pops.filter((pop) => pop.state === "lost"));
  const lines = connect(
    markers,
    overview.links.filter(({ from, to }) => !lost.includes(from) && !lost.includes(to)),
  )
    .filter(({ a, b }) => shown.includes(a) || shown.includes(b))
    .slice(0, MAX_LINKS);
  const busiest = Math.max(1, ...lines.map((line) => line.calls));
  const most = Math.max(1, ...shown.map((marker) => callsAt(marker.members)));
  const space = new Space(
    size,
    shown.map((marker) => around(marker, 18)),
  );

  // What matters most gets its place first: losses, then degraded links, then names.
  const notes = placeNotes(shown, overview.takeovers, space);
  const chips = placeChips(lines, measure, space);
  const label = (marker: PopMarker) => {
    if (marker.members.length === 1 && notes.some((note) => note.marker === marker))
      return undefined;
    const width = CHARACTER * `${title(marker)} ${count(callsAt(marker.members))}`.length;
    const middles = lines
      .filter(({ a, b }) => a === marker || b === marker)
      .map(({ a, b }) => arc(a, b).middle);
    const mean = (axis: "x" | "y") =>
      sum([marker, ...middles].map((point) => point[axis])) / (middles.length + 1);
    return space.beside(marker, { width, height: 14 }, 13, { x: mean("x"), y: mean("y") });
  };
  return (
    // biome-ignore lint/a11y/useSemanticElements: no HTML element can hold a drawing's links
    <svg
      width={size.width}
      height={size.height}
      role="group"
      aria-label="Map of the POPs. The pages POPs and Paths have the same facts."
    >
      <use
        class="land"
        href="/world.svg#land"
        transform={`translate(${view.x} ${view.y}) scale(${view.scale})`}
      />
      {lines.toReversed().map(({ key, a, b, link, calls }) => (
        <path
          key={key}
          class={`link ${link.degraded ? "warn" : lines.length > MAX_BOLD_LINKS ? "faint" : ""}`}
          d={arc(a, b).path}
          stroke-width={link.degraded ? 1.6 : 0.8 + (2.2 * calls) / busiest}
        />
      ))}
      {chips.map(({ line, text, box }) => (
        <g key={line.key} class={`chip ${line.link.degraded ? "warn" : "busy"}`}>
          <rect {...box} rx="6" />
          <text x={box.x + box.width / 2} y={box.y + 14} text-anchor="middle">
            {text}
          </text>
        </g>
      ))}
      {notes.map((note) => (
        <Note key={note.marker.members[0].id} {...note} />
      ))}
      {shown.map((marker) => (
        <PopDot
          key={marker.members[0].id}
          marker={marker}
          label={label(marker)}
          most={most}
          zoom={zoom}
        />
      ))}
    </svg>
  );
}

const LEGEND = (
  <>
    <Status tone="ok" word="Serving" />
    <Status tone="warn" word="Degraded" />
    <Status tone="danger" word="Lost" />
    <Status tone="idle" word="Cordoned" />
    <span class="key push">Link, width shows calls</span>
    <span class="key dashed warn">Degraded link</span>
  </>
);

export function MeshMap({ overview }: { overview: Overview }) {
  const [measure, setMeasure] = useParam("links", "calls");
  const [zoomed, setZoomed] = useState<string[]>();
  // POPs that stay merged at full zoom are listed instead.
  const zoom = (pops: Pop[]) =>
    ids(pops).join() === zoomed?.join()
      ? navigate(url`/pops?q=${ids(pops).join(" ")}`)
      : setZoomed(ids(pops));
  const unplaced = worstFirst(overview.pops.filter((pop) => !pop.location));
  const tools = (
    <>
      {zoomed && (
        <Button icon="globe" disabled={zoomed.length === 0} onClick={() => setZoomed([])}>
          Zoom out
        </Button>
      )}
      <Segmented
        label="Link labels"
        options={{ calls: "Calls", latency: "Latency", loss: "Loss" }}
        value={measure}
        onChange={setMeasure}
      />
    </>
  );
  return (
    <Card
      title="Mesh"
      note={`${plural(overview.pops.length, "POP")}, ${plural(overview.links_total, "link")} in use`}
      tools={tools}
      footer={LEGEND}
    >
      <Sized class="map">
        {(size) => <World {...{ overview, size, measure, zoom }} zoomed={zoomed ?? []} />}
      </Sized>
      {unplaced.length > 0 && (
        <div class="row unplaced small">
          <span class="muted">
            No <code>location</code> in pop-node.toml:
          </span>
          {unplaced.slice(0, MAX_UNPLACED).map((pop) => (
            <a key={pop.id} class="tag" href={url`/pops/${pop.id}`}>
              <Status
                tone={popState(pop).tone}
                word={`${pop.id}, ${popState(pop).word.toLowerCase()}`}
              />
            </a>
          ))}
          {unplaced.length > MAX_UNPLACED && (
            <More href="/pops">{unplaced.length - MAX_UNPLACED} more</More>
          )}
        </div>
      )}
    </Card>
  );
}
