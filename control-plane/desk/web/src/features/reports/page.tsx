import { Button, Card, dialog, Segmented, Select } from "ui";
import { ONCE, SLOW } from "ui/query";
import { useParam } from "ui/router";
import { can, me, type Schemas, supervisesAll, useQuery } from "../../platform/api";
import { legend, type Point, ShareChart, VolumeChart } from "../../platform/chart";
import { clock, DAY_MS, formatTime, startOfDay, timeZone } from "../../platform/format";
import { namedOptions } from "../../platform/names";
import { Loaded, Page } from "../../platform/page";
import { namesById, useLabels } from "../../records/conversations/labels";
import { VOICEMAILS } from "../../records/conversations/names";
import { t } from "../settings/language";
import { Cases } from "./cases";
import {
  BotOutcomes,
  Channels,
  channelKinds,
  useChannelFigures,
  useChannelNames,
} from "./channels";
import { Details, useGroup } from "./details";
import { Ratings } from "./ratings";
import { Results } from "./results";
import { SAVED_PATH, SaveDialog } from "./save-dialog";
import { SavedReports } from "./saved";
import { countedName, endOf, isText, type Selection } from "./tickets";
import { Totals } from "./totals";

type Row = Schemas["ReportRow"];

/** How many days ago each period begins and ends. */
const PERIODS = { today: [0, 0], yesterday: [1, 1], week: [6, 0], month: [29, 0] } as const;
const PERIOD_NAMES = {
  today: t("Today"),
  yesterday: t("Yesterday"),
  week: t("7 days"),
  month: t("30 days"),
};

const SAVED_PERIODS: Record<string, Schemas["RelativePeriod"]> = {
  today: "today",
  yesterday: "yesterday",
  week: "last_7_days",
  month: "last_30_days",
};

const toInput = (time: number) => new Date(time).toLocaleDateString("sv");
const fromInput = (date: string) => new Date(`${date}T00:00`).getTime() || startOfDay(Date.now());

const daysAgo = (days: number) => toInput(startOfDay(Date.now(), -days));

function Charts({ selection, rows }: { selection: Selection; rows: Row[] }) {
  const isByDay = selection.group === "day";
  // The other choices mix channels whose targets can differ.
  const targets = useQuery("GET /v1/live/rules", {}, ONCE).data?.targets;
  const targetPercent =
    selection.channel === "chat" ? undefined : targets?.[selection.channel ?? ""];
  const target = targetPercent && targetPercent / 100;
  const points: Point[] = [];
  for (let from = selection.from; from < selection.to; from = endOf(from, selection)) {
    const label = isByDay ? formatTime(from, { day: "numeric", month: "short" }) : clock(from);
    points.push({ label, figures: rows.find((row) => row.from === from)?.figures });
  }

  const volumes = points.map(({ label, figures }) => {
    const calls = figures?.calls && {
      offered: figures.calls.total,
      answered: figures.calls.answered,
    };
    return { label, figures: figures && { ...figures, ...calls } };
  });

  return (
    <div class="halves">
      <Card
        title={countedName(selection)}
        tools={[legend("", t("Answered")), legend("warn", t("Not answered|call"))]}
      >
        <VolumeChart label={countedName(selection)} points={volumes} />
      </Card>
      <Card
        title={t("Service level")}
        tools={[
          legend("", t("Service level")),
          legend("second", t("Occupancy")),
          target && legend("ok", t("Target")),
        ]}
      >
        <ShareChart label={t("Service level")} points={points} target={target} />
      </Card>
    </div>
  );
}

function Report() {
  const [first, setFirst] = useParam("from", daysAgo(0));
  const [last, setLast] = useParam("to", daysAgo(0));
  const [queue, setQueue] = useParam("queue");
  const [agent, setAgent] = useParam("agent");
  const [label, setLabel] = useParam("label");
  const [named, setChannel] = useParam("channel");
  const [hours, setHours] = useParam("hours", "calendar");
  const queues = useQuery("GET /v1/centre", {}, 6 * SLOW).data?.queues ?? [];
  const agents = useQuery("GET /v1/colleagues", {}, 6 * SLOW).data?.items ?? [];
  const labels = useLabels();
  const { channels, nameOf } = useChannelNames();
  const from = fromInput(first);
  const to = startOfDay(fromInput(last), 1);
  const scope = {
    from,
    to,
    queue,
    agent,
    hours: hours === "business" ? hours : undefined,
  } as const;
  const figures = useChannelFigures(scope);
  const chosen = named || figures.usual || "";
  const [channel, channel_name] = chosen.split(":");
  const selection: Selection = {
    ...scope,
    channel,
    channel_name,
    label: channel === "voice" ? undefined : label,
    time_zone: timeZone,
    group: to - from > 2.5 * DAY_MS ? "day" : "hour",
  };
  const { by } = useGroup(selection);
  const query = useQuery("GET /v1/report", chosen ? selection : null, 3 * SLOW);
  const channelNames: Record<string, string> = {
    ...channelKinds(figures.names.includes(VOICEMAILS)),
    ...Object.fromEntries(
      [...channels, ...figures.names].map((name) => [`text:${name}`, nameOf(name)]),
    ),
  };
  const choosePeriod = (name: keyof typeof PERIODS) => {
    setFirst(daysAgo(PERIODS[name][0]));
    setLast(daysAgo(PERIODS[name][1]));
  };
  const isChosen = ([start, end]: readonly [number, number]) =>
    first === daysAgo(start) && last === daysAgo(end);
  const period = Object.entries(PERIODS).find(([, days]) => isChosen(days))?.[0] ?? "";
  const save = () => {
    const { from, to, time_zone, ...filters } = { ...selection, group: by === "time" ? "" : by };
    const given = Object.entries(filters).filter(([, value]) => value) as string[][];
    const definition = {
      name: "",
      query: `${new URLSearchParams(given)}`,
      period: SAVED_PERIODS[period] ?? "previous_week",
      time_zone: timeZone,
      recipients: [me.value?.user?.id ?? ""],
      schedule: null,
    };
    dialog.set(<SaveDialog definition={definition} />);
  };
  const tools = (
    <div class="row push wrap report-filters">
      <Segmented
        label={t("Period")}
        options={PERIOD_NAMES}
        value={period}
        onChange={choosePeriod}
      />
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
        options={namedOptions("queue", queues, t("All queues"))}
        value={queue}
        onChange={setQueue}
      />
      <Select
        label={t("Agent")}
        options={{ "": t("All agents"), ...namesById(agents) }}
        value={agent}
        onChange={setAgent}
      />
    </div>
  );
  return (
    <Page title={t("Reports")} tools={tools}>
      <Channels figures={figures} onChoose={setChannel} />
      {chosen && (
        <div class="row wrap report-heading">
          <h2>{channelNames[chosen] ?? channel_name ?? channel}</h2>
          <Select
            label={t("Channel")}
            options={channelNames}
            value={chosen}
            onChange={setChannel}
          />
          {isText(selection) && (labels.length > 0 || label) && (
            <Select
              label={t("Label")}
              options={{ "": t("All labels"), ...namesById(labels) }}
              value={label}
              onChange={setLabel}
            />
          )}
          {isText(selection) && (
            <Segmented
              label={t("Counted hours")}
              options={{ calendar: t("All hours"), business: t("Business hours") }}
              value={hours}
              onChange={setHours}
            />
          )}
          {supervisesAll() && (
            <>
              <Button onClick={save}>{t("Save report")}</Button>
              <a class="button" href={SAVED_PATH}>
                {t("Saved reports")}
              </a>
            </>
          )}
        </div>
      )}
      <Loaded query={query}>
        {({ total, rows }) => (
          <>
            <Totals figures={total} selection={selection} />
            <Results figures={total} selection={selection} />
            <Charts selection={selection} rows={rows} />
            <Details byTime={selection} />
            {isText(selection) && can("contacts") && <Ratings selection={selection} />}
            <BotOutcomes figures={figures} />
            <Cases from={from} to={to} />
          </>
        )}
      </Loaded>
    </Page>
  );
}

export const ReportsPage = () => (useParam("view")[0] === "saved" ? <SavedReports /> : <Report />);
