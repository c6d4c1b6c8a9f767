// Each agent's status and work: calls from the router, and open conversations from the database.

import {
  Card,
  type Columns,
  Empty,
  Icon,
  Segmented,
  Select,
  type State,
  Status,
  Table,
  url,
} from "ui";
import { useParam } from "ui/router";
import type { Item } from "voxmesh";
import { can, type Schemas, userOf, useUserNames } from "../../platform/api";
import { callerName, duration, initials } from "../../platform/format";
import { queueName } from "../../platform/names";
import {
  iconOf,
  isCall as isVoicemail,
  mediumName,
  visitorName,
} from "../../records/conversations/names";
import {
  callIdOf,
  contactOf,
  conversationOf,
  customerOf,
  isCall,
  isTestCall,
} from "../../records/tickets/items";
import { stateOf, statusOf } from "../../records/tickets/names";
import { t } from "../settings/language";
import type { Centre, WatchedAgent } from "./centre";
import { Monitor } from "./monitor";
import { useContactNames } from "./names";
import { waitText } from "./waiting";

/** More would not fit into one line. */
const CHIPS_MAX = 3;

type Conversation = Schemas["LiveConversation"];

interface Row {
  id: string;
  name: string;
  /** Undefined for somebody whom the router does not know as an agent. */
  state?: WatchedAgent;
  /** Calls, and the tickets of other services. */
  items: Item[];
  conversations: Conversation[];
  /** The number of pending and snoozed conversations. */
  pending: number;
}

interface AgentsProps {
  centre: Centre;
  conversations: Conversation[];
  pending: Record<string, number>;
  done: Record<string, number>;
  rostered: string[];
  /** Their tickets. */
  longCalls: string[];
  /** Their ids. */
  upsetCalls: string[];
  now: number;
  onError: (message: string) => void;
}

function groupOf({ state, items, conversations }: Row) {
  if (items.length > 0) return "busy";
  if (state?.status !== "available") return state?.status ?? "offline";
  return conversations.some(({ medium }) => !isVoicemail(medium)) ? "busy" : "available";
}

function rowsOf(
  { centre, conversations, pending, done }: AgentsProps,
  nameOf: (id: string) => string,
) {
  const rows = new Map<string, Row>();
  const rowOf = (id: string) => {
    const row = rows.get(id) ?? { id, name: nameOf(id), items: [], conversations: [], pending: 0 };
    rows.set(id, row);
    return row;
  };
  for (const [subject, state] of centre.agents) {
    // A supervisor who has taken a call over has it under a second name.
    const id = userOf(subject);
    const items = state.items.filter((item) => !conversationOf(item));
    if (id === subject) rowOf(id).state = state;
    if (items.length > 0) rowOf(id).items.push(...items);
  }
  for (const conversation of conversations)
    rowOf(conversation.agent).conversations.push(conversation);
  for (const [id, count] of Object.entries(pending)) rowOf(id).pending = count;
  // The bot and API tokens resolve conversations too.
  for (const id of Object.keys(done)) if (id !== "bot" && nameOf(id) !== id) rowOf(id);
  const isOffline = (row: Row) => Number(groupOf(row) === "offline");
  return [...rows.values()].sort(
    (left, right) => isOffline(left) - isOffline(right) || left.name.localeCompare(right.name),
  );
}

/** `since` is left out where a chip has the time. */
function activityOf(row: Row): State & { since?: number } {
  const isInDirectCall = row.state?.reason === "direct_call";
  const call = isInDirectCall ? undefined : row.items.find(isCall);
  if (call?.state === "active") return { tone: "busy", word: stateOf(call).word };
  if (call) return { ...stateOf(call), since: call.since };
  if (groupOf(row) === "busy" && !isInDirectCall) return { tone: "busy", word: t("Writing") };
  return { ...statusOf(row.state ?? { status: "offline", reason: null }), since: row.state?.since };
}

const shownConversations = ({ items, conversations }: Row) =>
  conversations.slice(0, Math.max(0, CHIPS_MAX - 2 * items.length));
const link = (href: string) => (can("contacts") ? href : undefined);
const inboxOf = ({ id }: Row) => url`/inbox/all?agent=${id}`;

interface ItemChipProps {
  item: Item;
  name?: string;
  isLong: boolean;
  isUpset: boolean;
  now: number;
}

function ItemChip({ item, name, isLong, isUpset, now }: ItemChipProps) {
  const call = isTestCall(item) ? "" : callIdOf(item);
  const isRunning = isCall(item) && item.state !== "offered" && item.state !== "wrap_up";
  const notes = [
    !isCall(item) && queueName(item.queue),
    isRunning && duration(now - (item.answered_at ?? item.since)),
    isRunning && isLong && t("Long call"),
    isRunning && isUpset && t("Upset"),
    isRunning && (item.capture?.paused ?? item.recording_paused) && t("Recording paused"),
  ];
  return (
    <a
      class={isRunning && (isLong || isUpset) ? "chip warn" : "chip"}
      href={call ? link(url`/calls/${call}`) : undefined}
      title={queueName(item.queue)}
    >
      <Icon name={isCall(item) ? "phone" : "inbox"} kind="small" />
      <bdi class="truncate">
        {isCall(item)
          ? name || callerName(customerOf(item))
          : mediumName({ medium: item.channel, channel: item.channel })}
      </bdi>
      {notes.map((note) => note && ` · ${note}`)}
    </a>
  );
}

function ConversationChip({ conversation, name }: { conversation: Conversation; name?: string }) {
  const { id, number, contact_id, medium, is_overdue } = conversation;
  const isUpset = conversation.sentiment === "negative";
  const unnamed = medium === "chat" || !number ? visitorName(contact_id) : `#${number}`;
  return (
    <a
      class={is_overdue ? "chip danger" : isUpset ? "chip warn" : "chip"}
      href={link(url`/conversations/${id}`)}
    >
      <Icon name={iconOf(medium)} kind="small" />
      <bdi class="truncate">{name || unnamed}</bdi>
      {is_overdue && `· ${t("Overdue")}`}
      {isUpset && ` · ${t("Upset")}`}
    </a>
  );
}

export function Agents(props: AgentsProps) {
  const { centre, done, rostered, longCalls, upsetCalls, now, onError } = props;
  const [shown, setShown] = useParam("agents", "all");
  const all = rowsOf(props, useUserNames());
  const inGroup = (group: string) => all.filter((row) => group === "all" || groupOf(row) === group);
  const rows = inGroup(shown);
  const contactName = useContactNames(
    rows.flatMap((row) => [
      ...row.items.map(contactOf),
      ...shownConversations(row).map((one) => one.contact_id),
    ]),
  );
  const setStatus = (agent: string, status: string) => {
    onError("");
    centre.socket?.send("status", { agent, status }).catch((error) => onError(error.message));
  };
  const status = (row: Row) => {
    if (!row.state && !centre.socket?.isConnected) return undefined;
    const { since, ...activity } = activityOf(row);
    return (
      <div class="row activity">
        <Status {...activity} />
        {since !== undefined && <span class="small muted num">{waitText(now - since)}</span>}
        {row.state && (
          <span class="chooser">
            <Icon name="down" kind="small muted" />
            <Select
              label={t("Status of {0}", row.name)}
              options={{ available: t("Available"), away: t("Away"), offline: t("Offline") }}
              value={row.state.status}
              onChange={(status) => setStatus(row.id, status)}
            />
          </span>
        )}
      </div>
    );
  };
  const work = (row: Row) => {
    const conversations = shownConversations(row);
    const more = (row.conversations[0]?.agent_total ?? 0) - conversations.length;
    return (
      <div class="row wrap work">
        {row.items.map((item) => (
          <ItemChip
            key={item.ticket}
            item={item}
            name={contactName(contactOf(item))}
            isLong={longCalls.includes(item.ticket)}
            isUpset={upsetCalls.includes(callIdOf(item))}
            now={now}
          />
        ))}
        {conversations.map((one) => (
          <ConversationChip key={one.id} conversation={one} name={contactName(one.contact_id)} />
        ))}
        {more > 0 && (
          <a class="link" href={link(inboxOf(row))}>
            {t("{0} more", more)}
          </a>
        )}
        {row.pending > 0 && row.items.length + conversations.length === 0 && (
          <span class="small muted">{t("Pending or snoozed: {0}", row.pending)}</span>
        )}
      </div>
    );
  };
  const action = (row: Row) => {
    if (row.items.some(({ state }) => state === "active" || state === "held"))
      return <Monitor agent={row.id} items={row.items} onError={onError} />;
    const hasConversations = row.conversations.length + row.pending > 0 && can("contacts");
    return (
      hasConversations && (
        <a class="link" href={inboxOf(row)}>
          {t("Inbox")}
        </a>
      )
    );
  };
  const columns: Columns<Row> = {
    [t("Agent")]: ({ name }) => (
      <span class="row name">
        <span class="avatar tiny" aria-hidden="true">
          {initials(name)}
        </span>
        <bdi class="truncate">{name}</bdi>
      </span>
    ),
    [t("Status")]: status,
    [t("Working on")]: work,
    [`#${t("Done today")}`]: ({ id }) => done[id] ?? 0,
    [`#${t("Action")}`]: action,
  };
  const groups = { all: t("All"), busy: t("Working"), available: t("Available"), away: t("Away") };
  const options = Object.entries(groups).map(([group, name]) => [
    group,
    `${name} ${inGroup(group).length}`,
  ]);
  const tools = (
    <Segmented
      label={t("Agents")}
      options={Object.fromEntries(options)}
      value={shown}
      onChange={setShown}
    />
  );
  const present = all.filter((row) => groupOf(row) !== "offline" && rostered.includes(row.id));
  const note =
    rostered.length > 0 &&
    centre.queues.size > 0 &&
    t("{0} of {1} on the roster are logged in", present.length, new Set(rostered).size);
  return (
    <Card title={t("Agents")} note={note} tools={tools} class="live-agents">
      <Table
        label={t("Agents")}
        rows={rows}
        columns={columns}
        empty={
          <Empty
            icon="user"
            title={all.length ? t("Nothing was found.") : t("No agent is logged in")}
          />
        }
      />
    </Card>
  );
}
