// Charts. A table beside each has its figures.
import { Sized } from "ui";
import type { Schemas } from "./api";

export interface Point {
  label: string;
  figures?: Schemas["Figures"];
}

const MARGIN = { left: 44, right: 12, top: 12, bottom: 26 };

interface Scale {
  x(index: number): number;
  y(value: number): number;
  step: number;
}

interface ChartProps {
  label: string;
  points: Point[];
  max: number;
  tick: (value: number) => string;
  children: (scale: Scale) => preact.ComponentChildren;
}

function Chart({ label, points, max, tick, children }: ChartProps) {
  return (
    <Sized class="plot">
      {({ width, height }) => {
        const step = (width - MARGIN.left - MARGIN.right) / points.length;
        const x = (index: number) => MARGIN.left + (index + 0.5) * step;
        const y = (value: number) =>
          height - MARGIN.bottom - (value / max) * (height - MARGIN.top - MARGIN.bottom);
        const longest = Math.max(...points.map((point) => point.label.length));
        const every = Math.ceil(Math.max(72, 6 * longest) / step);
        return (
          <svg class="chart" width={width} height={height} role="img" aria-label={label}>
            {[0, max / 2, max].map((value) => (
              <g key={value}>
                <line
                  class="grid"
                  x1={MARGIN.left}
                  x2={width - MARGIN.right}
                  y1={y(value)}
                  y2={y(value)}
                />
                <text x={MARGIN.left - 8} y={y(value) + 4} text-anchor="end">
                  {tick(value)}
                </text>
              </g>
            ))}
            {points.map(
              (point, index) =>
                index % every === 0 && (
                  <text key={index} x={x(index)} y={height - 8} text-anchor="middle">
                    {point.label}
                  </text>
                ),
            )}
            {children({ x, y, step })}
          </svg>
        );
      }}
    </Sized>
  );
}

export const legend = (kind: string, name: string) => <span class={`key ${kind}`}>{name}</span>;

/** Returns a round number whose half is round too. */
function roundUp(values: number[]): number {
  const most = Math.max(2, ...values);
  const unit = 2 * 10 ** Math.max(0, Math.floor(Math.log10(most / 2)));
  return Math.ceil(most / unit) * unit;
}

/** Answered tickets, and above them the others. */
export function VolumeChart({ label, points }: { label: string; points: Point[] }) {
  const max = roundUp(points.map(({ figures }) => figures?.offered ?? 0));
  return (
    <Chart label={label} points={points} max={max} tick={String}>
      {({ x, y, step }) =>
        points.map(({ label, figures }, index) => {
          const width = Math.min(32, step * 0.7);
          const bar = (kind: string, from: number, to: number) => (
            <rect
              class={kind}
              x={x(index) - width / 2}
              width={width}
              y={y(to)}
              height={y(from) - y(to)}
            />
          );
          return (
            figures && (
              <g key={index}>
                <title>{`${label}: ${figures.answered} / ${figures.offered}`}</title>
                {bar("bar", 0, figures.answered)}
                {bar("bar warn", figures.answered, figures.offered)}
              </g>
            )
          );
        })
      }
    </Chart>
  );
}

export function ShareChart(props: { label: string; points: Point[]; target?: number }) {
  const { label, points, target } = props;
  const series = ({ x, y }: Scale, name: "service_level" | "occupancy", kind: string) => {
    const values = points.map(({ figures }) => figures?.[name] ?? null);
    const path = values.map((value, index) =>
      value === null ? "" : `${values[index - 1] == null ? "M" : "L"}${x(index)} ${y(value)}`,
    );
    return (
      <g class={kind}>
        <path class={`line ${kind}`} d={path.join("")} />
        {values.map(
          (value, index) =>
            value !== null && (
              <circle key={index} class="dot" cx={x(index)} cy={y(value)} r="2.5" />
            ),
        )}
      </g>
    );
  };
  return (
    <Chart label={label} points={points} max={1} tick={(value) => `${value * 100}%`}>
      {(scale) => (
        <>
          {target && (
            <path
              class="line ok target"
              d={`M${scale.x(-0.5)} ${scale.y(target)}H${scale.x(points.length - 0.5)}`}
            />
          )}
          {series(scale, "service_level", "")}
          {series(scale, "occupancy", "second")}
        </>
      )}
    </Chart>
  );
}

interface WeekProps {
  label: string;
  /** The day of each half hour. */
  labels: string[];
  bars: number[];
  line: number[];
  /** Marks where the bars stay below the line. */
  showsShortfall?: boolean;
}

export function WeekChart({ label, labels, bars, line, showsShortfall }: WeekProps) {
  const isFirst = (name: string, index: number) => labels.indexOf(name) === index;
  const days = labels.filter(isFirst).map((label) => ({ label }));
  return (
    <Chart label={label} points={days} max={roundUp([...bars, ...line])} tick={String}>
      {({ x, y, step }) => {
        const width = (step * days.length) / labels.length;
        const steps = (values: number[]) =>
          `M${x(-0.5)} ${y(0)}${values.map((value) => `V${y(value)}h${width}`).join("")}V${y(0)}`;
        const missing = line.map((value, index) => Math.max(value, bars[index] ?? 0));
        return (
          <>
            {showsShortfall && <path class="bar warn" d={steps(missing)} />}
            <path class="bar" d={steps(bars)} />
            <path class="line second" d={steps(line)} />
          </>
        );
      }}
    </Chart>
  );
}
