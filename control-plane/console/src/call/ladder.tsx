import { Card, Command, Empty, Scroll, Segmented, Sized, shell } from "ui";
import { SLOW } from "ui/query";
import { useParam } from "ui/router";
import { type Call, useOverview } from "../api";
import { plural, preciseClock } from "../format";
import { type Lane, ladder, lifetime, type Row, startOf } from "./layout";

const HEADER = 48;
const ROW = 27;
/** The space left of the first lane, which holds the times, and right of the last. */
const LEFT = 128;
const RIGHT = 62;
const MIN_LANE_WIDTH = 112;
const MAX_TITLE = 17;

const shorten = (text: string) =>
  text.length > MAX_TITLE ? `${text.slice(0, MAX_TITLE - 1)}…` : text;

function Arrow({ from, to, dashed }: { from: number; to: number; dashed?: boolean }) {
  const back = to > from ? -1 : 1;
  return (
    <>
      <path class={dashed ? "hand" : "shaft"} d={`M${from} 0H${to + 4 * back}`} />
      <path class="head" d={`M${to + back} 0l${7 * back} -3v6z`} />
    </>
  );
}

function Step({ row, from, to, width }: { row: Row; from: number; to: number; width: number }) {
  const middle = (from + to) / 2;
  if (row.kind === "message") {
    return (
      <g class={`message ${row.tone ?? ""}`}>
        <Arrow from={from} to={to} />
        <text x={middle} y="-5" text-anchor="middle">
          {shorten(row.text)} <tspan>{row.detail}</tspan>
        </text>
      </g>
    );
  }
  if (row.kind === "failover") {
    const fitsRight = Math.max(from, to) + 7 * row.text.length < width;
    return (
      <g class="event busy" transform="translate(0 -4)">
        <Arrow from={from} to={to + (to > from ? -6 : 6)} dashed />
        <path class="sick" transform={`translate(${from} 0)`} d="M0-7 7 5.5H-7z" />
        <circle cx={to} r="4" />
        <text
          x={fitsRight ? Math.max(from, to) + 12 : Math.min(from, to) - 12}
          y="4"
          text-anchor={fitsRight ? "start" : "end"}
        >
          {row.text}
        </text>
      </g>
    );
  }
  return (
    <g class={row.kind}>
      <rect x={LEFT} y="-14" width={width - LEFT - RIGHT} height="20" rx="4" />
      <text x={(LEFT + width - RIGHT) / 2} text-anchor="middle">
        {row.text}
      </text>
    </g>
  );
}

function Diagram({
  lanes,
  rows,
  start,
  room,
}: {
  lanes: Lane[];
  rows: Row[];
  start: number;
  room: number;
}) {
  const gaps = Math.max(1, lanes.length - 1);
  const width = Math.max(room, LEFT + RIGHT + gaps * MIN_LANE_WIDTH);
  const height = HEADER + 14 + rows.length * ROW;
  const x = (key: string) =>
    LEFT + (lanes.findIndex((lane) => lane.key === key) * (width - LEFT - RIGHT)) / gaps;
  const y = (index: number) => HEADER + (index + 1) * ROW;
  return (
    <svg class="chart ladder" width={width} height={height} aria-hidden="true">
      <rect class="top" width={width} height={HEADER} />
      <path class="grid" d={`M0 ${HEADER}H${width}`} />
      <text x="16" y="29">
        Time
      </text>
      {rows.map(
        (row, i) =>
          row.isFailover && (
            <g key={i}>
              <rect class="band" y={y(i) - 19} width={width} height={ROW} />
              <rect class="edge" y={y(i) - 19} width="2" height={ROW} />
            </g>
          ),
      )}
      {lanes.map(({ key, title, note }) => {
        const { joins, leaves } = lifetime(rows, key);
        return (
          <g key={key} transform={`translate(${x(key)} 0)`} text-anchor="middle">
            <path class="life off" d={`M0 ${HEADER}V${height}`} />
            <path
              class="life"
              d={`M0 ${joins < 0 ? HEADER : y(joins)}V${leaves < 0 ? height : y(leaves)}`}
            />
            <text class="title" y="21">
              {shorten(title)}
            </text>
            <text y="37">{shorten(note)}</text>
          </g>
        );
      })}
      {rows.map((row, i) => (
        <g key={i} transform={`translate(0 ${y(i)})`}>
          {(row.kind === "message" || row.kind === "failover") && (
            <text class="time" x="16" y="2">
              {preciseClock(row.at - start)}
            </text>
          )}
          <Step row={row} from={x(row.from)} to={x(row.to)} width={width} />
        </g>
      ))}
    </svg>
  );
}

export function Ladder({ call }: { call: Call }) {
  const [side, setSide] = useParam("side", "both");
  const { lanes, rows } = ladder(call, side, useOverview(SLOW).data?.pops);
  const start = startOf(call);
  const name = (key: string) => lanes.find((lane) => lane.key === key)?.title;
  const tools = (
    <Segmented
      label="Legs to show"
      options={{ both: "Both legs", caller: "Caller", callee: "Callee" }}
      value={side}
      onChange={setSide}
    />
  );
  return (
    <Card
      title="SIP ladder"
      note={plural(rows.filter((row) => row.kind === "message").length, "message")}
      tools={tools}
      footer={<Command text={shell`meshctl calls ladder ${call.call.call_id}`} />}
    >
      {rows.length === 0 ? (
        <Empty icon="trunk" title="No messages">
          <p>A POP keeps messages in memory only, for up to 24 hours.</p>
        </Empty>
      ) : (
        <Sized class="">
          {({ width }) => (
            <Scroll label="SIP messages">
              <Diagram lanes={lanes} rows={rows} start={start} room={width} />
              <ol class="hidden">
                {rows.map((row, i) => (
                  <li key={i}>
                    {preciseClock(row.at - start)}: {row.text} {row.detail}{" "}
                    {row.kind === "message" && `from ${name(row.from)} to ${name(row.to)}`}
                  </li>
                ))}
              </ol>
            </Scroll>
          )}
        </Sized>
      )}
    </Card>
  );
}
