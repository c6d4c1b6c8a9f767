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
import { can, type Schemas, useUserNames } from "../../platform/api";
import { callerName, duration, initials, span } from "../../platform/format";
import { t } from "../../platform/language";
import { iconOf } from "../../records/conversations/names";
import {
  callIdOf,
  contactOf,
  conversationOf,
  customerOf,
  isCall,
  isTestCall,
} from "../../records/tickets/items";
import { stateOf, statusOf } from "../../records/tickets/names";
import type { Centre, WatchedAgent } from "./centre";
import { Monitor } from "./monitor";
import { useContactNames } from "./names";

type Conversation = Schemas["LiveConversation"];

interface Row {
  id: string;
  name: string;
  /** Undefined for an owner of conversations whom the router does not know. */
  state?: WatchedAgent;
  /** Calls, and the tickets of other services. */
  items: Item[];
  conversations: Conversation[];
}

function groupOf({ state, items, conversations }: Row) {
  if (items.length > 0) return "busy";
  if (state?.status !== "available") return state?.status ?? "offline";
  return conversations.length > 0 ? "busy" : "available";
}

/** Sorts by name, with those who are offline last. */
function rowsOf(centre: Centre, conversations: Conversation[], nameOf: (id: string) => string) {
  const rows = new Map<string, Row>();
  const rowOf = (id: string) => {
    const state = centre.agents.get(id);
    const items = state?.items.filter((item) => !conversationOf(item)) ?? [];
    const row = rows.get(id) ?? { id, name: nameOf(id), state, items, conversations: [] };
    rows.set(id, row);
    return row;
  };
  for (const id of centre.agents.keys()) rowOf(id);
  for (const conversation of conversations)
    rowOf(conversation.agent).conversations.push(conversation);
  const isOffline = (row: Row) => Number(groupOf(row) === "offline");
  return [...rows.values()].sort(
    (left, right) => isOffline(left) - isOffline(right) || left.name.localeCompare(right.name),
  );
}

function activityOf(row: Row): State {
  const item = row.items.find(isCall);
  if (item) return stateOf(item);
  if (groupOf(row) === "busy") return { tone: "busy", word: t("Writing") };
  return statusOf(row.state ?? { status: "offline", reason: null });
}

function Work({ row, nameOf }: { row: Row; nameOf: (contact?: string) => string | undefined }) {
  const link = (href: string) => (can("contacts") ? href : undefined);
  const more = (row.conversations[0]?.agent_total ?? 0) - row.conversations.length;
  return (
    <div class="row wrap work">
      {row.items.map((item) => {
        const call = isTestCall(item) ? "" : callIdOf(item);
        return (
          <a key={item.ticket} class="chip" href={call ? link(url`/calls/${call}`) : undefined}>
            <Icon name={isCall(item) ? "phone" : "inbox"} kind="small" />
            <bdi class="truncate">
              {isCall(item)
                ? nameOf(contactOf(item)) || callerName(customerOf(item))
                : item.channel}
            </bdi>
            · {item.queue}
          </a>
        );
      })}
      {row.conversations.map(({ id, number, contact_id, medium, is_overdue }) => (
        <a
          key={id}
          class={is_overdue ? "chip danger" : "chip"}
          href={link(url`/conversations/${id}`)}
        >
          <Icon name={iconOf(medium)} kind="small" />
          <bdi class="truncate">{nameOf(contact_id) || (number ? `#${number}` : t("Visitor"))}</bdi>
          {is_overdue && `· ${t("Overdue")}`}
        </a>
      ))}
      {more > 0 && (
        <a class="link" href={link(url`/inbox/all?agent=${row.id}`)}>
          {t("{0} more", more)}
        </a>
      )}
    </div>
  );
}

interface AgentsProps {
  centre: Centre;
  conversations: Conversation[];
  done: Record<string, number>;
  now: number;
  onError: (message: string) => void;
}

export function Agents({ centre, conversations, done, now, onError }: AgentsProps) {
  const [shown, setShown] = useParam("agents", "all");
  const userName = useUserNames();
  const all = rowsOf(centre, conversations, userName);
  const inGroup = (group: string) => all.filter((row) => group === "all" || groupOf(row) === group);
  const rows = inGroup(shown);
  const contactName = useContactNames(
    rows.flatMap((row) => [
      ...row.items.map(contactOf),
      ...row.conversations.map((one) => one.contact_id),
    ]),
  );
  const setStatus = (agent: string, status: string) => {
    onError("");
    centre.socket?.send("status", { agent, status }).catch((error) => onError(error.message));
  };
  const columns: Columns<Row> = {
    [t("Agent")]: ({ name }) => (
      <span class="row name">
        <span class="avatar tiny" aria-hidden="true">
          {initials(name)}
        </span>
        {name}
      </span>
    ),
    [t("Status")]: (row) =>
      row.state || centre.socket?.isConnected ? <Status {...activityOf(row)} /> : undefined,
    [`#${t("Duration")}`]: ({ items, state }) => {
      const call = items.find(isCall);
      return call ? duration(now - call.since) : state && span(now - state.since);
    },
    [t("Working on")]: (row) => <Work row={row} nameOf={contactName} />,
    [`#${t("Done today")}`]: ({ id }) => done[id] ?? 0,
    [t("Action")]: ({ id, name, state }) =>
      state && (
        <div class="row">
          <Select
            label={t("Status of {0}", name)}
            options={{ available: t("Available"), away: t("Away"), offline: t("Offline") }}
            value={state.status}
            onChange={(status) => setStatus(id, status)}
          />
          <Monitor agent={id} items={state.items} onError={onError} />
        </div>
      ),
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
  return (
    <Card title={t("Agents")} tools={tools} class="live-agents">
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
