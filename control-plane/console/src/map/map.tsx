import { useState } from "preact/hooks";
import { Button, Card, Segmented, type Size, Sized, Status, type Tone, url } from "ui";
import { navigate, useParam } from "ui/router";
import type { Link, Overview, Pop } from "../api";
import { count, list, millis, percent, plural, span, sum } from "../format";
import { More } from "../page";
import {
  callsAt,
  groupBySite,
  hasMembers,
  isDown,
  type Site,
  servingCount,
  siteState,
} from "../sites";
import { worstFirst } from "../status";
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

type PopMarker = Marker<Site>;
interface Line {
  key: string;
  a: PopMarker;
  b: PopMarker;
  link: Link;
  calls: number;
}

const position = ({ location }: Pop) => project(location?.latitude ?? 0, location?.longitude ?? 0);
const ids = (pops: Pop[]) => pops.map((pop) => pop.id);
const names = (sites: Site[]) => sites.map((site) => site.name);
const popsOf = ({ members }: PopMarker) => members.flatMap((site) => site.members);
const keyOf = ({ members }: PopMarker) => `${members[0].region} ${members[0].id}`;
const listUrl = (sites: Site[]) => url`/pops?q=${names(sites).join(" ")}`;

/** Combines the links between the same two markers. The first of them, the worst, speaks for all. */
function connect(markers: PopMarker[], links: Link[]): Line[] {
  const markerOf = new Map(
    markers.flatMap((marker) => popsOf(marker).map((pop) => [pop.id, marker])),
  );
  const lines = new Map<string, Line>();
  for (const link of links) {
    const a = markerOf.get(link.from);
    const b = markerOf.get(link.to);
    if (!a || !b || a === b) continue;
    const key = [keyOf(a), keyOf(b)].sort().join();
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
function lossNote(marker: PopMarker, takeovers: Overview["takeovers"]): string[] {
  const lostOf = (pops: Pop[]) => pops.filter((pop) => pop.state === "lost");
  const lost = lostOf(popsOf(marker));
  const what = marker.members.flatMap((site) =>
    isDown(site) ? site.name : ids(lostOf(site.members)),
  );
  const moves = takeovers.filter((move) => ids(lost).includes(move.from));
  const ago = lost[0]?.silent_ms ? ` ${span(lost[0].silent_ms)} ago` : "";
  const to = list([...new Set(moves.map((move) => move.to))], 2);
  return [
    `${list(what, 2)} ${what.length > 1 ? "were" : "was"} lost${ago}`,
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

function title({ members }: PopMarker): string {
  if (members.length <= 2) return names(members).join(", ");
  return plural(members.length, members.some(hasMembers) ? "site" : "POP");
}

function describe(marker: PopMarker): string {
  const { members } = marker;
  const pops = popsOf(marker);
  const { tone, word } = siteState(members[0]);
  const subject = members.length > 1 && tone !== "ok" ? members[0].name : undefined;
  const state = subject
    ? `${subject} ${/^\d/.test(word) ? "has" : "is"} ${word.toLowerCase()}`
    : word.toLowerCase();
  const serving = `${servingCount(pops)} of ${plural(pops.length, "POP")} serving`;
  const states = !members.some(hasMembers) ? [state] : tone === "ok" ? [serving] : [state, serving];
  return `${list(names(members))}: ${[...states, plural(callsAt(pops), "call")].join(", ")}`;
}

function PopDot({
  marker,
  label,
  most,
  zoom,
}: {
  marker: PopMarker;
  label?: Box;
  most: number;
  zoom: (sites: Site[]) => void;
}) {
  const { members, x, y } = marker;
  const { tone } = siteState(members[0]);
  const calls = callsAt(popsOf(marker));
  const isMerged = members.length > 1;
  const radius = tone === "danger" ? 12 : 8 + 6 * Math.sqrt(calls / most);
  const canSplit = members.some((pop) => distance(position(pop), position(members[0])) > 0);
  const onClick = (event: MouseEvent) => {
    if (!canSplit) return;
    zoom(members);
    event.preventDefault();
    event.stopPropagation();
  };
  const href = isMerged ? listUrl(members) : url`/pops/${members[0].id}`;
  return (
    <a class={`pop ${tone}`} href={href} onClick={onClick}>
      <title>{describe(marker)}</title>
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
  zoom: (sites: Site[]) => void;
}

function World({ overview, size, measure, zoomed, zoom }: WorldProps) {
  const located = worstFirst(groupBySite(overview.pops).filter((site) => site.location));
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
  const most = Math.max(1, ...shown.map((marker) => callsAt(popsOf(marker))));
  const space = new Space(
    size,
    shown.map((marker) => around(marker, 18)),
  );

  // What matters most gets its place first: losses, then degraded links, then names.
  const notes = placeNotes(shown, overview.takeovers, space);
  const chips = placeChips(lines, measure, space);
  const label = (marker: PopMarker) => {
    if (popsOf(marker).length === 1 && notes.some((note) => note.marker === marker))
      return undefined;
    const width = CHARACTER * `${title(marker)} ${count(callsAt(popsOf(marker)))}`.length;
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
        <Note key={keyOf(note.marker)} {...note} />
      ))}
      {shown.map((marker) => (
        <PopDot key={keyOf(marker)} marker={marker} label={label(marker)} most={most} zoom={zoom} />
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
  const zoom = (sites: Site[]) =>
    ids(sites).join() === zoomed?.join() ? navigate(listUrl(sites)) : setZoomed(ids(sites));
  const unplaced = worstFirst(groupBySite(overview.pops).filter((site) => !site.location));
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
          {unplaced.slice(0, MAX_UNPLACED).map((site) => (
            <a key={`${site.region} ${site.id}`} class="tag" href={url`/pops/${site.id}`}>
              <Status
                tone={siteState(site).tone}
                word={`${site.name}, ${siteState(site).word.toLowerCase()}`}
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
