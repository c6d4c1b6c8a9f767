import { Button, Callout, Card, type Columns, dialog, Empty, Figure, Select, Table } from "ui";
import { ONCE } from "ui/query";
import { useParam } from "ui/router";
import { request, type Schemas, useQuery } from "../../platform/api";
import { legend, WeekChart } from "../../platform/chart";
import { DangerButton } from "../../platform/form";
import { count, percent, seconds } from "../../platform/format";
import { namedOptions, queueName } from "../../platform/names";
import { Loaded } from "../../platform/page";
import { t } from "../settings/language";
import { HistoryDialog } from "./history";
import { clockIn, dayName, dayOf, useWeek } from "./week";

type Interval = Schemas["ForecastInterval"];

const sum = (rows: Interval[], value: (row: Interval) => number) =>
  rows.reduce((sum, row) => sum + value(row), 0);

function errorOf(rows: Interval[]) {
  const past = rows.filter(({ actual }) => actual !== null);
  const calls = sum(past, ({ actual }) => actual ?? 0);
  return calls
    ? percent(sum(past, (row) => Math.abs((row.actual ?? 0) - row.forecast)) / calls, 1)
    : undefined;
}

function Week({
  forecast,
  days,
  zone,
}: {
  forecast: Schemas["Forecast"];
  days: string[];
  zone: string;
}) {
  const { intervals, history_days, handle_s, is_handle_known, patience_s } = forecast;
  const dates = intervals.map(({ at }) => dayOf(at, zone));
  const of = (day: string) => intervals.filter((_, index) => dates[index] === day);
  const peak = (rows: Interval[]) =>
    rows.reduce((best, row) => (row.agents > best.agents ? row : best));
  const columns: Columns<string> = {
    [t("Day")]: dayName,
    [`#${t("Forecast")}`]: (day) => count(sum(of(day), (row) => row.forecast)),
    [`#${t("Actual")}`]: (day) =>
      of(day)[0]?.actual === null ? undefined : count(sum(of(day), (row) => row.actual ?? 0)),
    [`#${t("Forecast error")}`]: (day) => errorOf(of(day)),
    [`#${t("Agent hours")}`]: (day) => count(sum(of(day), (row) => row.agents) / 2),
    [`#${t("Peak time")}`]: (day) => {
      const { agents, at } = peak(of(day));
      return agents ? clockIn(at, zone) : undefined;
    },
    [`#${t("Agents at the peak")}`]: (day) => count(peak(of(day)).agents),
  };
  const labels = dates.map(dayName);

  return (
    <>
      {history_days < 14 && (
        <Callout tone="warn">{t("There are only {0} days of history.", history_days)}</Callout>
      )}
      <dl class="card figures">
        <Figure name={t("Forecast")} value={count(sum(intervals, (row) => row.forecast))} />
        <Figure name={t("Forecast error")} value={errorOf(intervals)} />
        <Figure name={t("Agent hours")} value={count(sum(intervals, (row) => row.agents) / 2)}>
          {patience_s
            ? t("Erlang A, with a patience of {0}", seconds(patience_s) ?? "")
            : "Erlang C"}
        </Figure>
        <Figure name={t("Handle time")} value={seconds(handle_s)}>
          {!is_handle_known && t("Assumed")}
        </Figure>
      </dl>
      <Card
        title={t("Volume in each half hour")}
        tools={[legend("", t("Actual")), legend("second", t("Forecast"))]}
      >
        <WeekChart
          label={t("Forecast")}
          labels={labels}
          bars={intervals.map(({ actual }) => actual ?? 0)}
          line={intervals.map(({ forecast }) => forecast)}
        />
      </Card>
      <Card title={t("By day")}>
        <Table
          label={t("By day")}
          rows={days.filter((day) => dates.includes(day))}
          id={String}
          columns={columns}
        />
      </Card>
    </>
  );
}

export function Forecast(props: Schemas["WorkforceView"] & { onSaved: () => void }) {
  const { queues, time_zone, onSaved } = props;
  const [chosen, setQueue] = useParam("queue");
  const queue = queues.includes(chosen) ? chosen : (queues[0] ?? "");
  const { week, days, buttons } = useWeek(time_zone);
  const query = useQuery(
    "GET /v1/forecasts/{queue}",
    queue ? { queue, week, time_zone } : null,
    ONCE,
  );
  const routed = useQuery("GET /v1/centre", {}, ONCE).data?.queues.map(({ name }) => name) ?? [];
  const known = [...new Set([queue, ...routed, ...queues])].filter(Boolean);
  const show = (changed: string) => {
    setQueue(changed);
    query.refresh();
    onSaved();
  };
  const openImport = () =>
    dialog.set(<HistoryDialog queues={known} zone={time_zone} onImported={show} />);
  const importButton = known.length > 0 && (
    <Button icon="save" onClick={openImport}>
      {t("Import history")}
    </Button>
  );
  const imported = query.data?.imported_calls ?? 0;
  if (!queue)
    return (
      <Empty icon="bars" title={t("No queue has had calls")}>
        <p>{t("A forecast needs a week of calls, or their imported history.")}</p>
        {importButton}
      </Empty>
    );
  return (
    <>
      <div class="row wrap">
        {buttons}
        <span class="row push">
          {imported > 0 && (
            <DangerButton
              title={t("Delete history")}
              warning={t(
                "This deletes the imported history of {0}, with its calls: {1}. Tickets stay.",
                queueName(queue),
                count(imported),
              )}
              run={() =>
                request("DELETE /v1/forecasts/{queue}/history", { queue }).then(() => show(queue))
              }
            />
          )}
          {importButton}
          <Select
            label={t("Queue")}
            options={namedOptions("queue", queues)}
            value={queue}
            onChange={setQueue}
          />
        </span>
      </div>
      <Loaded query={query}>
        {(forecast) => <Week forecast={forecast} days={days} zone={time_zone} />}
      </Loaded>
    </>
  );
}
