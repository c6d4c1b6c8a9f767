import { Card, Empty, Sized } from "ui";
import type { Call } from "../api";
import { clock, decimal, list, sum } from "../format";
import { type Leg, roundUp, startOf } from "./layout";

type Sample = Leg["quality"][number];
type Scale = (at: number) => number;

const POOR_MOS = 3.6;
const LEFT = 44;
const TOP = 34;
const BOTTOM = 406;
const TICK_SECONDS = [5, 10, 15, 30, 60, 120, 300, 600, 1800, 3600, 14_400, 86_400];

interface Measure {
  title: string;
  top: number;
  height: number;
  of: (sample: Sample) => number | null;
  ticks: (largest: number) => number[];
}

const fromZero = (least: number) => (largest: number) =>
  [0, 0.5, 1].map((share) => share * roundUp(Math.max(least, largest)));
const MOS: Measure = {
  title: "MOS",
  top: 48,
  height: 116,
  of: (sample) => sample.mos,
  ticks: () => [1, 2, 3, 4, 5],
};
const MEASURES: Measure[] = [
  MOS,
  {
    title: "Packet loss, %",
    top: 214,
    height: 72,
    of: ({ loss }) => (loss === null ? null : loss * 100),
    ticks: fromZero(2),
  },
  {
    title: "Jitter, ms",
    top: 334,
    height: 72,
    of: (sample) => sample.jitter_ms,
    ticks: fromZero(20),
  },
];

const isPoor = (sample: Sample) => sample.mos !== null && sample.mos < POOR_MOS;

/** Returns the periods without samples: those of lost POPs, and of legs that moved and left none. */
function unsampled({ gaps, legs, failovers }: Call): Call["gaps"] {
  const isAt = (leg: Leg, side: Leg["side"], pop: string) => leg.side === side && leg.pop === pop;
  const moved = failovers.flatMap(({ side, from, at_ms }) => {
    const earlier = legs.filter((leg) => isAt(leg, side, from));
    const last = earlier.at(-1);
    if (!last || earlier.some((leg) => leg.quality.length > 0)) return [];
    return [{ side, pop: from, from_ms: last.from_ms, until_ms: last.until_ms ?? at_ms }];
  });
  return [...gaps, ...moved];
}

function Panel({
  measure,
  legs,
  x,
  right,
}: {
  measure: Measure;
  legs: Leg[];
  x: Scale;
  right: number;
}) {
  const points = legs
    .flatMap((leg) => leg.quality)
    .flatMap((sample) => {
      const value = measure.of(sample);
      return value === null ? [] : [{ sample, value }];
    });
  const ticks = measure.ticks(Math.max(0, ...points.map((point) => point.value)));
  const low = Math.min(...ticks);
  const y = (value: number) =>
    measure.top + measure.height * (1 - (value - low) / (Math.max(...ticks) - low));
  // A sample without a value breaks the line. The next line starts with its first period.
  const line = ({ quality }: Leg) =>
    quality
      .map((sample, i) => {
        const value = measure.of(sample);
        const previous = quality[i - 1];
        const isJoined = previous && measure.of(previous) !== null;
        if (value === null) return "";
        const start = isJoined ? "" : `M${x(sample.end_ms - sample.seconds * 1000)} ${y(value)}`;
        return `${start}L${x(sample.end_ms)} ${y(value)}`;
      })
      .join("");
  const poor = points.filter((point) => isPoor(point.sample)).sort((a, b) => a.value - b.value);
  const worst = poor.at(measure === MOS ? 0 : -1);
  const mean =
    sum(points.map(({ value, sample }) => value * sample.seconds)) /
    sum(points.map(({ sample }) => sample.seconds));
  return (
    <g text-anchor="end">
      <text class="title" x="16" y={measure.top - 13} text-anchor="start">
        {measure.title}
      </text>
      <text x={right} y={measure.top - 13}>
        {points.length > 0 && `Mean ${decimal(mean)}`}
      </text>
      {ticks.map((tick) => (
        <g key={tick}>
          <path class="grid" d={`M${LEFT} ${y(tick)}H${right}`} />
          <text x={LEFT - 8} y={y(tick) + 4}>
            {tick}
          </text>
        </g>
      ))}
      {measure === MOS && (
        <>
          <path class="limit" d={`M${LEFT} ${y(POOR_MOS)}H${right}`} />
          <text x={right} y={y(POOR_MOS) + 14}>
            Poor below {POOR_MOS}
          </text>
        </>
      )}
      {legs.map((leg, i) => (
        <path key={i} class={leg.side === "caller" ? "line" : "line second"} d={line(leg)} />
      ))}
      {worst && (
        <>
          <circle class="point" cx={x(worst.sample.end_ms)} cy={y(worst.value)} r="3" />
          <text class="title" x={x(worst.sample.end_ms) - 9} y={y(worst.value) + 5}>
            {decimal(worst.value)}
          </text>
        </>
      )}
    </g>
  );
}

function Charts({ call, width }: { call: Call; width: number }) {
  const samples = call.legs.flatMap((leg) => leg.quality);
  const start = startOf(call);
  const failovers = call.failovers
    .flatMap((failover) => failover.at_ms ?? [])
    .sort((a, b) => a - b);
  const end = Math.max(
    start + 10_000,
    call.call.ended_ms ?? 0,
    ...failovers,
    ...samples.map((sample) => sample.end_ms),
  );
  const right = width - 18;
  const x: Scale = (at) =>
    LEFT + ((right - LEFT) * (Math.min(end, Math.max(start, at)) - start)) / (end - start);
  const band = (from: number, until: number) => ({
    x: x(from),
    y: TOP + 8,
    width: x(until) - x(from),
    height: BOTTOM - TOP - 8,
  });
  const step =
    1000 * (TICK_SECONDS.find((seconds) => x(start + seconds * 1000) - LEFT >= 48) ?? 86_400);
  const lowest = Math.min(...samples.flatMap((sample) => sample.mos ?? []));
  const flagged = failovers.filter(
    (at, i) => x(at) - x(failovers[i - 1] ?? start) > 100 || i === 0,
  );
  return (
    <svg
      class="chart"
      width={width}
      height="434"
      role="img"
      aria-label={`MOS, loss and jitter over time. ${lowest <= 5 ? `The lowest MOS is ${decimal(lowest)}.` : ""}`}
    >
      <pattern
        id="hatch"
        width="6"
        height="6"
        patternUnits="userSpaceOnUse"
        patternTransform="rotate(45)"
      >
        <path class="grid" d="M3 0v6" />
      </pattern>
      {samples.filter(isPoor).map((sample, i) => (
        <rect
          key={i}
          class="poor"
          {...band(sample.end_ms - sample.seconds * 1000, sample.end_ms)}
        />
      ))}
      {unsampled(call).map((gap, i) => (
        <rect key={i} fill="url(#hatch)" {...band(gap.from_ms ?? start, gap.until_ms ?? end)} />
      ))}
      {MEASURES.map((measure) => (
        <Panel key={measure.title} measure={measure} legs={call.legs} x={x} right={right} />
      ))}
      {Array.from({ length: Math.floor((end - start) / step) + 1 }, (_, i) => (
        <text key={i} x={x(start + i * step)} y={BOTTOM + 18} text-anchor="middle">
          {clock(i * step)}
        </text>
      ))}
      <g class="flag">
        {failovers.map((at, i) => (
          <path key={i} d={`M${x(at)} 22V${BOTTOM}`} />
        ))}
        {flagged.map((at) => (
          <g key={at} transform={`translate(${Math.min(width - 56, Math.max(56, x(at)))} 0)`}>
            <rect x="-50" y="4" width="100" height="20" rx="6" />
            <text y="18" text-anchor="middle">
              Failover, {clock(at - start)}
            </text>
          </g>
        ))}
      </g>
    </svg>
  );
}

export function Quality({ call }: { call: Call }) {
  const hasSamples = call.legs.some((leg) => leg.quality.length > 0);
  const keys = (
    <>
      <span class="key">From caller</span>
      <span class="key second">From callee</span>
    </>
  );
  const pops = list([...new Set(unsampled(call).map((gap) => gap.pop))]);
  const lost = pops && `Hatched: no samples from ${pops}. `;
  const footer =
    hasSamples && `${lost}${call.failovers.length ? "A failover’s gap is too short to show." : ""}`;
  return (
    <Card title="Audio quality" note="Every 5 s" tools={hasSamples && keys} footer={footer}>
      {hasSamples ? (
        <Sized class="quality">{({ width }) => <Charts call={call} width={width} />}</Sized>
      ) : (
        <Empty icon="pulse" title="No samples">
          <p>
            A POP measures every 5 s, and keeps the samples of live calls and of its last 1,000
            answered ones.
          </p>
        </Empty>
      )}
    </Card>
  );
}
