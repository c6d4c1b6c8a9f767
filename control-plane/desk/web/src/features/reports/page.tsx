import { anyOf, Card, type Columns, Empty, Figure, Segmented, Select, Table, target } from "ui";
import { SLOW } from "ui/query";
import { useParam } from "ui/router";
import { type Schemas, useQuery, useUserNames } from "../../platform/api";
import { legend, type Point, ShareChart, VolumeChart } from "../../platform/chart";
import {
  clock,
  DAY_MS,
  duration,
  formatTime,
  moment,
  PERIODS,
  percent,
  seconds,
  startOfDay,
  timeZone,
} from "../../platform/format";
import { t } from "../../platform/language";
import { DownloadLink, Loaded, Page } from "../../platform/page";
import { Results } from "./results";
import { TextReport } from "./text-report";
import { type Selection, TicketCount } from "./tickets";

type Row = Schemas["ReportRow"];
const HOUR_MS = DAY_MS / 24;

const toInput = (time: number) => new Date(time).toLocaleDateString("sv");
const fromInput = (date: string) => new Date(`${date}T00:00`).getTime() || startOfDay(Date.now());

function Totals({ figures }: { figures: Schemas["Figures"] }) {
  return (
    <dl class="card figures two-rows">
      <Figure name={t("Callers")} value={figures.callers}>
        {t("Transfers: {0}", figures.transfers)}
      </Figure>
      <Figure name={t("Offered")} value={figures.offered}>
        {t("{0} answered", figures.answered)}
      </Figure>
      <Figure name={t("Service level")} value={percent(figures.service_level)}>
        {figures.answer_time_s !== null &&
          t("{0} to answer", duration(figures.answer_time_s * 1000))}
      </Figure>
      <Figure name={t("Abandon rate")} value={percent(figures.abandon_rate)}>
        {t("{0} abandoned", figures.abandoned)}
      </Figure>
      <Figure name={t("Handle time")} value={seconds(figures.handle_time_s)}>
        {t("Repeat contacts: {0}", figures.repeat_contacts)}
      </Figure>
      <Figure name={t("Occupancy")} value={percent(figures.occupancy)} />
      <Figure name={t("Satisfaction")} value={percent(figures.csat)}>
        {t("{0} answers", figures.surveys)}
      </Figure>
      <Figure name={t("Outbound, answered")} value={figures.outbound}>
        {t("Not answered: {0}", figures.outbound_unanswered)}
      </Figure>
    </dl>
  );
}

function Charts({ selection, rows }: { selection: Selection; rows: Row[] }) {
  const isByDay = selection.group === "day";
  const points: Point[] = [];
  for (
    let from = selection.from;
    from < selection.to;
    from = isByDay ? startOfDay(from, 1) : from + HOUR_MS
  ) {
    const label = isByDay ? formatTime(from, { day: "numeric", month: "short" }) : clock(from);
    points.push({ label, figures: rows.find((row) => row.from === from)?.figures });
  }

  return (
    <div class="halves">
      <Card
        title={t("Tickets")}
        tools={[legend("", t("Answered")), legend("warn", t("Not answered"))]}
      >
        <VolumeChart label={t("Tickets")} points={points} />
      </Card>
      <Card
        title={t("Service level")}
        tools={[legend("", t("Service level")), legend("second", t("Occupancy"))]}
      >
        <ShareChart label={t("Service level")} points={points} />
      </Card>
    </div>
  );
}

function Breakdown({ byTime }: { byTime: Selection }) {
  const [by, setBy] = useParam("by", "time");
  const groups = {
    time: t("Time"),
    queue: t("Queue"),
    agent: t("Agent"),
    disposition: t("Outcome"),
  };
  const selection = by === "time" ? byTime : ({ ...byTime, group: by } as Selection);
  const query = useQuery("GET /v1/report", selection, 3 * SLOW);
  const nameOf = useUserNames();
  const isByDay = selection.group === "day";
  const isByAgent = by === "agent";
  const link = (row: Row, count: number, result?: string) => {
    const { from } = row;
    const part =
      from === null
        ? { [by]: row.key }
        : { from, to: isByDay ? startOfDay(from, 1) : from + HOUR_MS };
    if (from === null && !row.key) return count;
    return <TicketCount count={count} selection={{ ...selection, ...part, result }} />;
  };
  const name = ({ from, key }: Row) => {
    if (from !== null) return isByDay ? formatTime(from, { dateStyle: "medium" }) : moment(from);
    return (isByAgent ? nameOf(key) : key) || undefined;
  };
  const columns: Columns<Row> = {
    [groups[by as keyof typeof groups] ?? by]: name,
    ...(!isByAgent && {
      [`#${t("Callers")}`]: ({ figures }: Row) => figures.callers,
      [`#${t("Offered")}`]: (row: Row) => link(row, row.figures.offered),
    }),
    [`#${t("Answered")}`]: (row) => link(row, row.figures.answered, "answered"),
    ...(isByAgent
      ? {
          [`#${t("Missed offers")}`]: ({ figures }: Row) => figures.missed_offers,
          [`#${t("Declined or withdrawn")}`]: ({ figures }: Row) => figures.declined_offers,
        }
      : { [`#${t("Abandoned")}`]: (row: Row) => link(row, row.figures.abandoned, "abandoned") }),
    [`#${t("Transfers")}`]: ({ figures }) => figures.transfers,
    ...(query.data?.total.outbound && {
      [`#${t("Outbound, answered")}`]: ({ figures }: Row) => figures.outbound,
    }),
    [`#${t("Service level")}`]: ({ figures }) => percent(figures.service_level),
    [`#${t("Answer time")}`]: ({ figures }) => seconds(figures.answer_time_s),
    [`#${t("Handle time")}`]: ({ figures }) => seconds(figures.handle_time_s),
    [`#${t("Occupancy")}`]: ({ figures }) => percent(figures.occupancy),
    [`#${t("Satisfaction")}`]: ({ figures }) => percent(figures.csat),
  };
  const tools = (
    <>
      <Segmented label={t("Group by")} options={groups} value={by} onChange={setBy} />
      <DownloadLink href={target("GET /v1/report.csv", selection)}>CSV</DownloadLink>
    </>
  );
  return (
    <Card title={t("Details")} tools={tools}>
      <Loaded query={query}>
        {({ rows }) => (
          <Table
            label={t("Details")}
            rows={isByAgent ? rows.filter(({ key }) => key) : rows}
            id={(row) => row.from ?? row.key}
            columns={columns}
            empty={<Empty icon="bars" title={t("No ticket has ended in this period")} />}
          />
        )}
      </Loaded>
    </Card>
  );
}

export function ReportsPage() {
  const today = toInput(Date.now());
  const [first, setFirst] = useParam("from", today);
  const [last, setLast] = useParam("to", today);
  const [queue, setQueue] = useParam("queue");
  const queues = useQuery("GET /v1/centre", {}, 6 * SLOW).data?.queues ?? [];
  const from = fromInput(first);
  const to = startOfDay(fromInput(last), 1);
  const selection: Selection = {
    from,
    to,
    queue,
    time_zone: timeZone,
    group: to - from > 2.5 * DAY_MS ? "day" : "hour",
  };
  const query = useQuery("GET /v1/report", selection, 3 * SLOW);
  const choosePeriod = (days: string) => {
    setFirst(toInput(startOfDay(Date.now(), 1 - Number(days))));
    setLast(today);
  };
  const days = last === today ? `${Math.round((to - from) / DAY_MS)}` : "";
  const tools = (
    <div class="row push">
      <Segmented label={t("Period")} options={PERIODS} value={days} onChange={choosePeriod} />
      <input
        class="input"
        type="date"
        aria-label={t("From")}
        value={first}
        onChange={(event) => setFirst(event.currentTarget.value)}
      />
      <input
        class="input"
        type="date"
        aria-label={t("To")}
        value={last}
        onChange={(event) => setLast(event.currentTarget.value)}
      />
      <Select
        label={t("Queue")}
        options={anyOf(
          t("All queues"),
          queues.map(({ name }) => name),
        )}
        value={queue}
        onChange={setQueue}
      />
    </div>
  );
  return (
    <Page title={t("Reports")} tools={tools}>
      <Loaded query={query}>
        {({ total, rows }) => (
          <>
            <Totals figures={total} />
            <Charts selection={selection} rows={rows} />
            <Breakdown byTime={selection} />
            <Results figures={total} selection={selection} />
            <TextReport from={from} to={to} />
          </>
        )}
      </Loaded>
    </Page>
  );
}
