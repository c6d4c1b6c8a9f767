// The list in which a supervisor finds calls to review.

import {
  Callout,
  Card,
  type Columns,
  Empty,
  Input,
  Segmented,
  Select,
  url,
  useSettled,
  useStore,
} from "ui";
import { ONCE, SLOW } from "ui/query";
import { useParam } from "ui/router";
import { type Body, type Schemas, useQuery, useUserNames } from "../../platform/api";
import { callResultName, duration, moment, PERIODS, span, startOfDay } from "../../platform/format";
import { t } from "../../platform/language";
import { presetName } from "../../platform/language/presets";
import { ListTable, usePages } from "../../platform/list";
import { namedOptions, queueName } from "../../platform/names";
import { Page } from "../../platform/page";
import { callSearch, foundWords } from "../../records/calls/search";
import { namesById } from "../../records/conversations/labels";
import { LOW, Score } from "./score";

type Row = Schemas["CallRow"];

const RESULTS = [
  "answered",
  "abandoned",
  "callback",
  "timeout",
  "voicemail",
  "closed",
  "menu",
  "no_answer",
];
const MINUTES = [1, 5, 10, 30];
const SCORES = [50, LOW, 90];

const optionsWith = <T,>(any: string, values: T[], nameOf: (value: T) => string) => ({
  "": any,
  ...Object.fromEntries(values.map((value) => [value, nameOf(value)])),
});

function useFilter(name: string, label: string, options: Record<string, string>) {
  const [value, setValue] = useParam(name);
  return { value, select: <Select {...{ label, options, value }} onChange={setValue} /> };
}

function CallLink({ id, started_at, excerpt }: Row) {
  const words = excerpt?.pieces.flatMap(({ text, is_match }) => (is_match ? text : [])) ?? [];
  return (
    <div class={excerpt ? "long" : undefined}>
      <a class="medium" href={url`/calls/${id}`} onClick={() => foundWords.set({ id, words })}>
        {moment(started_at)}
      </a>
      {excerpt && (
        <p class="secondary call-excerpt" dir="auto">
          {excerpt.pieces.map(({ text, is_match }) =>
            is_match ? <mark key={text}>{text}</mark> : text,
          )}
        </p>
      )}
    </div>
  );
}

function Calls({ filter }: { filter: Body<"POST /v1/call-searches"> }) {
  // Each search adds a row to the audit log, so it is not polled.
  const query = usePages("POST /v1/call-searches", {}, ONCE, filter);
  const nameOf = useUserNames();
  const columns: Columns<Row> = {
    [t("Date and time")]: (row) => <CallLink {...row} />,
    [t("Customer")]: ({ name, is_outbound }) => (
      <span class="row">
        <bdi class="truncate">{name || t("Anonymous caller")}</bdi>
        {is_outbound && <span class="tag">{t("Outbound")}</span>}
      </span>
    ),
    [t("Queue")]: ({ queue }) => queueName(queue) || undefined,
    [t("Agent")]: ({ agents, agent }) =>
      agents.map((id) => nameOf(id)).join(", ") || nameOf(agent) || undefined,
    [t("Result")]: ({ call_result, result, duration_ms }) =>
      call_result || result || duration_ms === null
        ? callResultName(call_result ?? result)
        : t("Entered no queue"),
    [t("Outcome")]: ({ dispositions }) => dispositions.map(presetName).join(", ") || undefined,
    [`#${t("Duration")}`]: ({ duration_ms }) =>
      duration_ms === null ? undefined : duration(duration_ms),
    [`#${t("Rating")}`]: ({ rating }) => rating,
    [t("Compliance score")]: ({ score }) => (score === null ? undefined : <Score score={score} />),
  };
  const empty = <Empty icon="phone" title={t("Nothing was found.")} />;
  return (
    <>
      {query.data?.is_complete === false && (
        <Callout tone="warn">
          {t("Some calls are not indexed yet. Search again in a moment.")}
        </Callout>
      )}
      <ListTable query={query} label={t("Calls")} columns={columns} empty={empty} />
    </>
  );
}

/** They have no customer, queue or result, so only the period and the agent filter them. */
function DirectCalls({ from, agent }: { from: number | null; agent: string | null }) {
  const query = useQuery("GET /v1/direct-calls", {
    from: from ?? undefined,
    agent: agent ?? undefined,
  });
  const nameOf = useUserNames();
  if (!query.data?.items.length) return null;
  const columns: Columns<Schemas["DirectCall"]> = {
    [t("Date and time")]: ({ started_at }) => moment(started_at),
    [t("Number")]: ({ short_code }) => short_code,
    [t("Agent")]: ({ agent }) => nameOf(agent),
    [t("Result")]: ({ answered_at, ended_at }) =>
      answered_at ? t("Answered") : ended_at ? t("Not answered|call") : undefined,
    [`#${t("Duration")}`]: ({ answered_at, ended_at }) =>
      answered_at && ended_at ? duration(ended_at - answered_at) : undefined,
  };
  const title = t("Emergency calls and other direct calls");
  return (
    <Card title={title}>
      <ListTable query={query} label={title} columns={columns} empty={null} />
    </Card>
  );
}

export function CallsPage() {
  const text = useStore(callSearch);
  const [days, setDays] = useParam("days", "30");
  const queues = useQuery("GET /v1/centre", {}, 6 * SLOW).data?.queues ?? [];
  const agents = useQuery("GET /v1/colleagues", {}, 6 * SLOW).data?.items ?? [];
  const queue = useFilter("queue", t("Queue"), namedOptions("queue", queues, t("All queues")));
  const agent = useFilter("agent", t("Agent"), { "": t("All agents"), ...namesById(agents) });
  const result = useFilter(
    "result",
    t("Result"),
    optionsWith(t("Any result"), RESULTS, callResultName),
  );
  const minutes = useFilter(
    "minutes",
    t("Duration"),
    optionsWith(t("Any duration"), MINUTES, (it) => t("At least {0}", span(it * 60_000))),
  );
  const score = useFilter(
    "below",
    t("Compliance score"),
    optionsWith(t("Any score"), SCORES, (it) => t("Below {0}", it)),
  );
  const filter = {
    query: useSettled(text.trim()),
    from: Number(days) ? startOfDay(Date.now(), 1 - Number(days)) : null,
    queue: queue.value || null,
    agent: agent.value || null,
    result: result.value || null,
    min_duration_s: Number(minutes.value) * 60 || null,
    score_below: Number(score.value) || null,
  };
  const period = (
    <span class="push">
      <Segmented
        label={t("Period")}
        options={{ ...PERIODS, all: t("All") }}
        value={days}
        onChange={setDays}
      />
    </span>
  );
  return (
    <Page title={t("Calls")} tools={period}>
      <div class="row wrap call-filters">
        <Input
          label={t("Search transcripts and notes")}
          value={text}
          onInput={(it) => callSearch.set(it)}
        />
        {queue.select}
        {agent.select}
        {result.select}
        {minutes.select}
        {score.select}
      </div>
      <Card title={t("Calls")}>
        <Calls filter={filter} />
      </Card>
      <DirectCalls from={filter.from} agent={filter.agent} />
    </Page>
  );
}
