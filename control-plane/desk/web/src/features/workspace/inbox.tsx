// The left pane: the agent's status, own calls and conversations, waiting customers and figures.
import { useRef, useState } from "preact/hooks";
import {
  Button,
  type Children,
  dialog,
  Icon,
  type IconName,
  Select,
  Status,
  url,
  useNow,
} from "ui";
import { ONCE, SLOW } from "ui/query";
import { navigate } from "ui/router";
import type { Agent, Item } from "voxmesh";
import { me, useChanges, useLatestQuery, useQuery, useSettings } from "../../platform/api";
import {
  callerName,
  duration,
  languageName,
  percent,
  seconds,
  timeZone,
} from "../../platform/format";
import { t } from "../../platform/language";
import {
  customerName,
  iconOf,
  mediumName,
  stateOfConversation,
} from "../../records/conversations/names";
import {
  contactOf,
  conversationOf,
  customerOf,
  isCall,
  isTestCall,
  type Waiting,
} from "../../records/tickets/items";
import { outageOf, stateOf, statusOf } from "../../records/tickets/names";
import { awaitBreak, command, startOf, useAgent, usePhoneState } from "../../records/tickets/phone";
import { DialDialog } from "./dial";

function StatusMenu({ agent }: { agent?: Agent }) {
  const reasons = useSettings()?.away_reasons ?? [];
  const state = agent?.state ?? { status: "offline", reason: null };
  const value = state.status === "away" ? `away ${state.reason ?? ""}` : state.status;
  const isCutOff = state.status === "available" && outageOf(agent);
  const shown = isCutOff ? { tone: "danger", word: t("Not connected") } : statusOf(state);
  const options = {
    available: t("Available"),
    ...Object.fromEntries(
      (reasons.length ? reasons : [""]).map((reason) => [`away ${reason}`, reason || t("Away")]),
    ),
    offline: t("Offline"),
    [value]: shown.word,
  };
  const [wanted, setWanted] = useState("");
  const turns = useRef(0);
  const choose = (choice: string) => {
    const isPlain = choice === "available" || choice === "offline";
    const change = async (own: Agent) => {
      const turn = ++turns.current;
      setWanted(choice);
      if (choice !== "available") await awaitBreak(own);
      if (turn !== turns.current) return;
      await (isPlain
        ? own.setStatus(choice)
        : own.setStatus("away", choice.slice("away ".length))
      ).finally(() => setWanted(""));
    };
    if (agent) command(change(agent));
  };
  return (
    <span class={`status menu push ${wanted ? "busy" : shown.tone}`}>
      <Select label={t("Status")} options={options} value={wanted || value} onChange={choose} />
    </span>
  );
}

interface RowProps {
  icon: IconName;
  name: string;
  time: string;
  text?: string;
  isCurrent?: boolean;
  onClick?: () => void;
  children: Children;
}

const Row = (props: RowProps) => (
  <li class="item" aria-current={props.isCurrent || undefined}>
    <span class="avatar">
      <Icon name={props.icon} />
    </span>
    <div>
      <div class="row">
        <b class="truncate">
          {props.onClick ? (
            <button type="button" onClick={props.onClick}>
              <bdi>{props.name}</bdi>
            </button>
          ) : (
            <bdi>{props.name}</bdi>
          )}
        </b>
        <span class="push small muted num">{props.time}</span>
      </div>
      {props.text && (
        <p class="truncate secondary" dir="auto">
          {props.text}
        </p>
      )}
      <div class="row small secondary">{props.children}</div>
    </div>
  </li>
);

/** Returns a function that gives the conversation of a ticket. */
function useConversations(tickets: Waiting[]) {
  const ids = tickets.flatMap((ticket) => conversationOf(ticket) ?? []).sort();
  const query = useLatestQuery("GET /v1/conversations", ids.length ? { ids: ids.join() } : null);
  useChanges(ids, query.refresh);
  return (ticket: Waiting) => query.data?.items.find(({ id }) => id === conversationOf(ticket));
}

export function Inbox({
  items,
  current,
  onChoose,
}: {
  items: Item[];
  current?: Item;
  onChoose: (item: Item) => void;
}) {
  const agent = useAgent();
  const queued = usePhoneState().waiting.filter(
    ({ ticket }) => !items.some((item) => item.ticket === ticket),
  );
  const conversation = useConversations([...items, ...queued]);
  const ids = [...items, ...queued]
    .filter(isCall)
    .flatMap((ticket) => contactOf(ticket) ?? [])
    .sort()
    .join();
  const names = useLatestQuery("GET /v1/contact-names", ids ? { ids } : null, ONCE).data?.items;
  const queues = useQuery("GET /v1/centre", {}, 6 * SLOW).data?.queues;
  const figures = useQuery("GET /v1/me/figures", { time_zone: timeZone }, 3 * SLOW).data;
  const nameOf = (ticket: Waiting) =>
    names?.find(({ id }) => id === contactOf(ticket))?.name || callerName(customerOf(ticket));
  const describe = (ticket: Waiting) => {
    if (isTestCall(ticket)) return { icon: "phone", name: t("Test call") } as const;
    if (isCall(ticket)) return { icon: "phone", name: nameOf(ticket) } as const;
    const found = conversation(ticket);
    return {
      icon: iconOf(ticket.channel),
      name: found ? customerName(found) : t("Customer"),
      text: found?.subject || found?.preview,
    };
  };
  const stateOfItem = (item: Item) => {
    const found = conversation(item);
    return found?.state === "active" && item.state === "active"
      ? stateOfConversation(found)
      : stateOf(item);
  };
  const mediumOf = (ticket: Waiting) => {
    const found = conversation(ticket);
    return found && mediumName(found);
  };
  const local = useNow();
  const now = agent?.now() ?? local;
  const isLate = ({ queue, entered_at }: Waiting) =>
    now - entered_at > 1000 * (queues?.find(({ name }) => name === queue)?.target_s ?? Infinity);
  return (
    <section class="pane inbox" aria-label={t("Inbox")}>
      <header class="topbar">
        <h2>{t("Inbox")}</h2>
        <StatusMenu agent={agent} />
        {agent && !!me.value?.user?.rights.dial.length && (
          <Button
            kind="square"
            icon="plus"
            label={t("Call a number")}
            onClick={() => dialog.set(<DialDialog agent={agent} />)}
          />
        )}
      </header>
      {/* biome-ignore lint/a11y/noNoninteractiveTabindex: it scrolls */}
      <div class="scroll" tabIndex={0}>
        <h3 class="label">{t("Assigned to you")}</h3>
        {items.length === 0 && <p class="none muted">{t("Nothing at the moment")}</p>}
        <ul>
          {items.map((item) => (
            <Row
              key={item.ticket}
              {...describe(item)}
              time={duration(now - (isCall(item) ? startOf(item) : item.since))}
              isCurrent={item === current}
              onClick={() => onChoose(item)}
            >
              <Status {...stateOfItem(item)} />
              <span class="truncate">
                {[mediumOf(item), item.queue].filter(Boolean).join(" · ")}
              </span>
            </Row>
          ))}
        </ul>
        <h3 class="label">{t("Waiting in your queues")}</h3>
        {queued.length === 0 && <p class="none muted">{t("Nobody is waiting")}</p>}
        <ul>
          {queued.map((ticket) => (
            <Row
              key={ticket.ticket}
              {...describe(ticket)}
              time={duration(now - ticket.entered_at)}
              onClick={
                conversation(ticket) &&
                (() => navigate(url`/conversations/${conversationOf(ticket) ?? ""}`))
              }
            >
              {isCall(ticket) && isLate(ticket) && <Status tone="danger" word={t("Over target")} />}
              <span class="truncate">
                {[
                  ticket.kind === "callback" && t("Call-back"),
                  mediumOf(ticket),
                  ticket.queue,
                  languageName(ticket.language),
                ]
                  .filter(Boolean)
                  .join(" · ")}
              </span>
            </Row>
          ))}
        </ul>
      </div>
      <dl class="today">
        {Object.entries({
          [t("Handled today")]: figures && figures.answered + figures.outbound,
          [t("Handle time")]: seconds(figures?.handle_time_s),
          [t("Service level")]: percent(figures?.service_level),
        }).map(([name, value]) => (
          <div key={name}>
            <dt>{name}</dt>
            <dd>{value ?? "–"}</dd>
          </div>
        ))}
      </dl>
    </section>
  );
}
