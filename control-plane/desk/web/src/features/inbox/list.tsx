// The left pane: one view's conversations, its filters, and the user's figures of today.

import { Fragment } from "preact";
import { useState } from "preact/hooks";
import { Button, Empty, Icon, Segmented, Select, useNow } from "ui";
import { SLOW } from "ui/query";
import { setParam, useParam } from "ui/router";
import { can, me, type Schemas, useLatestQuery, useQuery } from "../../platform/api";
import { count, percent, seconds, timeZone } from "../../platform/format";
import { t } from "../../platform/language";
import { Menu, MenuItem } from "../../platform/menu";
import { namedOptions } from "../../platform/names";
import { Loaded } from "../../platform/page";
import { namesById, useLabels } from "../../records/conversations/labels";
import {
  INBOX_INTERVAL,
  useColleaguesChanges,
  useCurrentRows,
  useInboxCounts,
} from "../../records/conversations/live";
import { CLOSE_REASONS, PRIORITIES } from "../../records/conversations/names";
import { positionOf, usualOrder } from "../../records/conversations/order";
import { canOwn, useTargets } from "../../records/tickets/targets";
import { BulkBar } from "./bulk";
import { useListed } from "./next";
import { Calls, Cases, ConversationRow } from "./rows";
import { totalOf, useSavedView, ViewButtons } from "./saved";
import { conversationAddress, FILTERS, type List, queryOf, VIEWS, type View } from "./views";

type Row = Schemas["InboxRow"];

function FilterSelect(props: { name: string; label: string; options: Record<string, string> }) {
  const [value, setValue] = useParam(props.name);
  return <Select label={props.label} options={props.options} value={value} onChange={setValue} />;
}

function Filters({ view }: { view: View }) {
  const { queues, colleagues } = useTargets();
  const channels = useQuery("GET /v1/channels", {}, 6 * SLOW).data?.items ?? [];
  const labels = useLabels();
  // A resolved conversation keeps an owner who has left since.
  const owners = view === "resolved" ? colleagues : colleagues.filter(canOwn);
  const statuses = {
    open: t("Open conversation"),
    pending: t("Pending"),
    ...(view !== "mine" && { snoozed: t("Snoozed conversation") }),
  };
  return (
    <fieldset class="filters" aria-label={t("Filters")}>
      <FilterSelect
        name="queue"
        label={t("Queue")}
        options={namedOptions("queue", queues, t("Any queue"))}
      />
      <FilterSelect
        name="channel"
        label={t("Channel")}
        options={namedOptions("channel", channels, t("Any channel"))}
      />
      <FilterSelect
        name="label"
        label={t("Label")}
        options={{ "": t("Any label"), ...namesById(labels) }}
      />
      <FilterSelect
        name="priority"
        label={t("Priority")}
        options={{ "": t("Any priority"), ...PRIORITIES }}
      />
      {["all", "mentions", "resolved"].includes(view) && (
        <FilterSelect
          name="agent"
          label={t("Owner")}
          options={{ "": t("Any owner"), ...namesById(owners) }}
        />
      )}
      {["all", "mine"].includes(view) && (
        <FilterSelect
          name="status"
          label={t("Status")}
          options={{ "": t("Any status"), ...statuses }}
        />
      )}
      {view === "resolved" ? (
        <FilterSelect
          name="close_reason"
          label={t("Reason")}
          options={{ "": t("Any reason"), ...CLOSE_REASONS }}
        />
      ) : (
        <FilterSelect
          name="overdue"
          label={t("Deadline")}
          options={{ "": t("Any deadline"), true: t("Reply overdue") }}
        />
      )}
    </fieldset>
  );
}

function OrderMenu({ view }: { view: View }) {
  const [order, setOrder] = useParam("order", usualOrder(view));
  const orders: Record<string, string> = {
    due: t("Due first"),
    waiting: t("Longest wait"),
    newest: t("Newest"),
  };
  const button = (
    <>
      {orders[order]}
      <Icon name="down" />
    </>
  );
  return (
    <Menu class="push" kind="button quiet" button={button}>
      {Object.entries(orders).map(([name, title]) => (
        <MenuItem
          key={name}
          note={name === order && <Icon name="check" />}
          onClick={() => setOrder(name)}
        >
          {title}
        </MenuItem>
      ))}
    </Menu>
  );
}

function MediumTabs({ counts }: { counts?: Schemas["InboxCounts"] }) {
  const [value, setValue] = useParam("is_email");
  const counted = (title: string, number?: number) =>
    number ? `${title} ${count(number)}` : title;
  const options = {
    "": counted(t("All"), counts?.mine),
    false: counted(t("Chats"), counts && counts.mine - counts.mine_email),
    true: counted(t("E-mails"), counts?.mine_email),
  };
  return <Segmented label={t("Channel")} options={options} value={value} onChange={setValue} />;
}

/** The new owner of a transferred chat owes the customer a word, though no deadline runs. */
const isOwed = (row: Row | undefined, view: View) =>
  row &&
  (row.conversation.waiting_since !== null ||
    (view === "mine" && row.conversation.transferred_by !== null));

function Heading({ row, view }: { row: Row; view: View }) {
  // In Unassigned, these are visitors who have left.
  const idle = view === "unassigned" ? t("Not answered") : t("Waiting for the customer");
  if (!isOwed(row, view)) return <h3 class="label row">{idle}</h3>;
  return (
    <h3 class="label row">
      <span>{view === "mine" ? t("Needs your reply") : t("Needs a reply")}</span>
      <span>{t("Wait")}</span>
    </h3>
  );
}

function NoRows({ view, params }: List) {
  const titles: Partial<Record<View, string>> = {
    mine: t("You have no conversations"),
    unassigned: t("Nobody is waiting"),
    mentions: t("Nobody has mentioned you"),
  };
  if (Object.keys(params).some((name) => name !== "order"))
    return <Empty icon="filter" title={t("No conversation fits the filters")} />;
  return (
    <Empty icon={VIEWS[view].icon} title={titles[view] ?? t("There are no conversations")}>
      {view === "all" && (
        <p>{t("An administrator adds chat, e-mail and messengers in Settings, Channels.")}</p>
      )}
    </Empty>
  );
}

interface RowsProps {
  list: List;
  current: string;
  cursor?: string;
  /** The rows of the pages before this one. */
  above?: Row[];
}

/** One page of rows, and on request the next. */
function Rows({ list, current, cursor, above = [] }: RowsProps) {
  const { view, params } = list;
  const query = useLatestQuery("GET /v1/inbox", { ...params, view, cursor }, INBOX_INTERVAL);
  useColleaguesChanges(view, query.refresh);
  const upToDate = useCurrentRows();
  const [showsMore, setShowsMore] = useState(false);
  const now = useNow();
  const hasHeadings = params.order !== "newest" && ["mine", "unassigned", "all"].includes(view);
  const position = (row: Row) => positionOf(row.conversation, view, params.order || undefined);
  const rows = (query.data?.items ?? [])
    .map(upToDate)
    .filter(({ conversation }) => !above.some((row) => row.conversation.id === conversation.id))
    .sort((left, right) => position(left) - position(right));
  const groups = hasHeadings
    ? [true, false].map((owed) => rows.filter((row) => isOwed(row, view) === owed))
    : [rows];
  useListed(
    cursor ?? "",
    groups.flat().map((row) => row.conversation),
  );
  return (
    <Loaded query={query}>
      {({ next }) => (
        <>
          {!cursor && rows.length === 0 && <NoRows {...list} />}
          {groups.map((group, index) => (
            <Fragment key={`group ${index}`}>
              {hasHeadings && group[0] && isOwed(group[0], view) !== isOwed(above.at(-1), view) && (
                <Heading row={group[0]} view={view} />
              )}
              <ul>
                {group.map((row) => (
                  <ConversationRow
                    key={row.conversation.id}
                    row={row}
                    href={conversationAddress(row.conversation.id, list)}
                    isCurrent={row.conversation.id === current}
                    now={now}
                  />
                ))}
              </ul>
            </Fragment>
          ))}
          {next && showsMore && (
            <Rows list={list} current={current} cursor={next} above={[...above, ...rows]} />
          )}
          {next && !showsMore && (
            <Button kind="more" onClick={() => setShowsMore(true)}>
              {t("Show more")}
            </Button>
          )}
        </>
      )}
    </Loaded>
  );
}

function Today({ resolved }: { resolved?: number }) {
  const takesCalls = can("phone") && me.value?.user?.rights.capacity.voice !== 0;
  const params = takesCalls ? { time_zone: timeZone } : null;
  const calls = useQuery("GET /v1/me/figures", params, 6 * SLOW).data;
  const handled = calls ? calls.answered + calls.outbound : 0;
  const figures = {
    [t("Resolved by you today")]: resolved,
    ...(calls &&
      handled > 0 && {
        [t("Your calls today")]: handled,
        [t("Handle time")]: seconds(calls.handle_time_s),
        [t("Service level of all calls")]: percent(calls.service_level),
      }),
  };
  return (
    <dl class="today">
      {Object.entries(figures).map(([name, value]) => (
        <div key={name}>
          <dt>{name}</dt>
          <dd>{value ?? "–"}</dd>
        </div>
      ))}
    </dl>
  );
}

/** Returns the list's name, and its length if the navigation knows it. */
export function useListTitle(list: List) {
  const { view, params } = list;
  const { saved, isUnchanged } = useSavedView(list);
  const counts = useInboxCounts().data;
  const label = useLabels().find(({ id }) => view === "all" && id === params.label);
  const others = Object.keys(params).filter(
    (name) => name !== "order" && !(label && name === "label"),
  );
  const isCounted = others.length === 0 && view !== "resolved" && view !== "mentions";
  const total = isCounted && (label ? counts?.labels[label.id] : counts?.[view]);
  if (saved && isUnchanged) return { title: saved.name, total: totalOf(saved), isFiltered: false };
  return {
    title: saved?.name ?? label?.name ?? VIEWS[view].title,
    total: total ? count(total) : "",
    isFiltered: FILTERS.some((name) => others.includes(name)),
  };
}

/** `current` is the open conversation, if any. */
export function ListPane({ list, current }: { list: List; current: string }) {
  const { view, params } = list;
  const counts = useInboxCounts().data;
  const { title, total, isFiltered } = useListTitle(list);
  const [wantsFilters, setWantsFilters] = useState(false);
  // A filter that is in force stays visible.
  const showsFilters = wantsFilters || isFiltered;
  const isPlainMine = view === "mine" && !FILTERS.some((name) => params[name]);
  return (
    <section
      class={`pane inbox ${location.pathname === "/" ? "home" : ""}`}
      aria-label={t("Inbox")}
    >
      <header class="topbar">
        <h2 class="truncate">
          <bdi>{title}</bdi>
        </h2>
        {total && <span class="muted num">{total}</span>}
        {view === "resolved" ? <span class="push" /> : <OrderMenu view={view} />}
        <Button
          kind={`square ${showsFilters ? "pressed" : "quiet"}`}
          icon="filter"
          label={isFiltered ? t("Remove the filters") : t("Filters")}
          onClick={() => {
            setWantsFilters(!showsFilters);
            if (isFiltered) for (const name of [...FILTERS, "saved"]) setParam(name, "");
          }}
        />
      </header>
      {showsFilters && <Filters view={view} />}
      <ViewButtons list={list} offersNew={showsFilters} />
      <MediumTabs counts={isPlainMine ? counts : undefined} />
      <BulkBar key={`bulk ${queryOf(list)}`} list={list} />
      {/* biome-ignore lint/a11y/noNoninteractiveTabindex: it scrolls */}
      <div key={queryOf(list)} class="scroll" tabIndex={0}>
        {view === "mine" && <Calls isCurrent={!current} />}
        <Rows list={list} current={current} />
        {isPlainMine && !params.is_email && can("cases") && <Cases />}
      </div>
      <Today resolved={counts?.resolved_today} />
    </section>
  );
}
