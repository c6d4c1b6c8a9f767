// The figures by time, channel, queue, agent, label or outcome.

import { Card, type Columns, Empty, Segmented, Select, Table, target } from "ui";
import { SLOW } from "ui/query";
import { useParam } from "ui/router";
import { type Schemas, useQuery, useUserNames } from "../../platform/api";
import { formatTime, moment, percent, seconds } from "../../platform/format";
import { presetName } from "../../platform/language/presets";
import { queueName } from "../../platform/names";
import { Loaded } from "../../platform/page";
import { namesById, useLabels } from "../../records/conversations/labels";
import { t } from "../settings/language";
import { useChannelNames } from "./channels";
import { CsvLink } from "./csv";
import { countAfterTransfer } from "./figures";
import { endOf, isText, type Selection, TicketCount, time } from "./tickets";

type Row = Schemas["ReportRow"];
type Link = (row: Row, count: number, list?: Partial<Selection>) => preact.ComponentChildren;

const offerColumns: Columns<Row> = {
  [`#${t("Missed offers")}`]: ({ figures }) => figures.missed_offers,
  [`#${t("Declined offers")}`]: ({ figures }) => figures.declined_offers,
};

const callsWith = (link: Link, result: keyof Schemas["CallCounts"]) => (row: Row) =>
  link(row, row.figures.calls?.[result] ?? 0, { call_result: result === "total" ? "all" : result });

const firstContactColumn: Columns<Row> = {
  [`#${t("First-contact resolution")}`]: ({ figures }) => percent(figures.first_contact_resolution),
};

const callColumns = (
  link: Link,
  by: string,
  hasOutbound: boolean,
  isOfAgent: boolean,
): Columns<Row> => ({
  ...(by !== "agent" && { [`#${t("Incoming")}`]: callsWith(link, "total") }),
  [`#${t("Answered")}`]: callsWith(link, "answered"),
  ...((by !== "time" || isOfAgent) && {
    [`#${t("Answered after a transfer")}`]: (row: Row) =>
      link(row, countAfterTransfer(row.figures), { result: "after_transfer" }),
  }),
  ...(by === "agent"
    ? offerColumns
    : {
        [`#${t("Abandoned")}`]: callsWith(link, "abandoned"),
        [`#${t("Short abandons")}`]: callsWith(link, "short_abandoned"),
      }),
  [`#${t("Transfers")}`]: ({ figures }) => figures.transfers,
  ...(hasOutbound && { [`#${t("Outbound, answered")}`]: ({ figures }: Row) => figures.outbound }),
  [`#${t("Service level")}`]: ({ figures }) => percent(figures.service_level),
  ...firstContactColumn,
  [`#${t("Answer time")}`]: ({ figures }) => seconds(figures.answer_time_s),
  [`#${t("Handle time")}`]: ({ figures }) => seconds(figures.handle_time_s),
  [`#${t("Occupancy")}`]: ({ figures }) => percent(figures.occupancy),
  [`#${t("Satisfaction")}`]: ({ figures }) => percent(figures.csat),
});

const times =
  (name: "first_response" | "next_response" | "resolution") =>
  ({ figures: { text } }: Row) => {
    const median = time(text?.[`${name}_median_s`]);
    return (
      median && [
        median,
        <span key="p90" class="muted">{` / ${time(text?.[`${name}_p90_s`])}`}</span>,
      ]
    );
  };

const textColumns = (link: Link, isByAgent: boolean): Columns<Row> => ({
  ...(!isByAgent && { [`#${t("Offered")}`]: (row: Row) => link(row, row.figures.offered) }),
  [`#${t("Answered|in writing")}`]: (row) =>
    link(row, row.figures.answered, { result: "answered" }),
  ...(isByAgent
    ? { [`#${t("Missed offers")}`]: ({ figures }: Row) => figures.missed_offers }
    : {
        [`#${t("Abandoned")}`]: (row: Row) =>
          link(row, row.figures.abandoned, { result: "abandoned" }),
      }),
  [`#${t("Resolved")}`]: (row) =>
    link(row, row.figures.text?.resolved ?? 0, { result: "resolved" }),
  [`#${t("Service level")}`]: ({ figures }) => percent(figures.service_level),
  ...firstContactColumn,
  [`#${t("First response")}`]: times("first_response"),
  [`#${t("Next response")}`]: times("next_response"),
  [`#${t("Resolution time")}`]: times("resolution"),
  [`#${t("Handle time")}`]: ({ figures }) => time(figures.handle_time_s),
  [`#${t("Satisfaction")}`]: ({ figures }) => percent(figures.csat),
});

/** The figures by which rows can be sorted, largest first. */
const ORDERS: Record<string, [string, (figures: Row["figures"]) => number | null]> = {
  answered: [t("Answered"), ({ calls, answered }) => calls?.answered ?? answered],
  first_contact: [t("First-contact resolution"), (it) => it.first_contact_resolution],
  service_level: [t("Service level"), ({ service_level }) => service_level],
  handle_time: [t("Handle time"), ({ handle_time_s }) => handle_time_s],
  csat: [t("Satisfaction"), ({ csat }) => csat],
};

function sortRows(rows: Row[], order: string) {
  const figureOf = ({ figures }: Row) => ORDERS[order]?.[1]?.(figures) ?? -1;
  return rows.toSorted((left, right) => figureOf(right) - figureOf(left));
}

/** Returns what the table can group by, and the choice in the page's address. */
export function useGroup(byTime: Selection) {
  const [wanted, setBy] = useParam("by", "time");
  const hasText = isText(byTime);
  const groups: Record<string, string> = {
    time: t("Period"),
    ...(hasText && { channel: t("Channel") }),
    queue: t("Queue"),
    agent: t("Agent"),
    ...(hasText && { label: t("Label") }),
    disposition: t("Outcome"),
  };
  return { groups, by: Object.hasOwn(groups, wanted) ? wanted : "time", setBy };
}

export function Details({ byTime }: { byTime: Selection }) {
  const { groups, by, setBy } = useGroup(byTime);
  const [order, setOrder] = useParam("order");
  const hasText = isText(byTime);
  const selection = by === "time" ? byTime : ({ ...byTime, group: by } as Selection);
  const query = useQuery("GET /v1/report", selection, 3 * SLOW);
  const userName = useUserNames();
  const channelName = useChannelNames().nameOf;
  const labelNames = namesById(useLabels());
  const isByAgent = by === "agent";
  const link: Link = ({ from, key }, count, list) => {
    if (from === null && !key) return count;
    const field = by === "channel" ? "channel_name" : by;
    const part = from === null ? { [field]: key } : { from, to: endOf(from, selection) };
    return <TicketCount count={count} selection={{ ...selection, ...part, ...list }} />;
  };
  const name = ({ from, key }: Row) => {
    if (from !== null)
      return selection.group === "day" ? formatTime(from, { dateStyle: "medium" }) : moment(from);
    if (isByAgent) return userName(key);
    if (by === "label" && key) return labelNames[key] ?? t("Deleted");
    if (by === "queue" && key) return queueName(key);
    if (by === "disposition" && key) return presetName(key);
    return by === "channel" ? channelName(key) : key || t("None");
  };
  const columns: Columns<Row> = {
    [groups[by] ?? by]: name,
    ...(hasText
      ? textColumns(link, isByAgent)
      : callColumns(link, by, Boolean(query.data?.total.outbound), Boolean(selection.agent))),
  };
  const shown = (rows: Row[]) => {
    // Such a row has only the agents' time, of which no column of conversations is made.
    const hasWork = ({ figures: { offered, missed_offers, text } }: Row) =>
      !text || offered + missed_offers + text.next_responses + text.resolved > 0;
    const all = rows.filter(hasWork);
    if (!isByAgent && by !== "label") return all;
    return all
      .filter(({ key }) => key || !isByAgent)
      .sort((left, right) => name(left).localeCompare(name(right)));
  };
  const tools = (
    <>
      <Segmented label={t("Group by")} options={groups} value={by} onChange={setBy} />
      <Select
        label={t("Sort by")}
        options={{
          "": t("Sort by"),
          ...Object.fromEntries(
            Object.entries(ORDERS).map(([key, [name]]) => [key, `${t("Sort by")}: ${name}`]),
          ),
        }}
        value={order}
        onChange={setOrder}
      />
      <CsvLink href={target("GET /v1/report.csv", selection)} />
    </>
  );
  const empty = hasText
    ? t("No conversation has begun in this period")
    : t("No call has ended in this period");
  return (
    <Card
      class="report-details"
      title={t("Details")}
      note={hasText && t("Times: median / 90th percentile")}
      tools={tools}
    >
      <Loaded query={query}>
        {({ rows }) => (
          <Table
            label={t("Details")}
            rows={sortRows(shown(rows), order)}
            id={(row) => row.from ?? row.key}
            columns={columns}
            empty={<Empty icon="bars" title={empty} />}
          />
        )}
      </Loaded>
    </Card>
  );
}
