// The rows of the list.

import { Button, type Children, Icon, type IconName, url, useNow, useStore } from "ui";
import { ONCE, SLOW } from "ui/query";
import type { Item, WaitingTicket } from "voxmesh";
import { me, type Schemas, useLatestQuery, useQuery, useUserNames } from "../../platform/api";
import { callerName, duration, languageName, span } from "../../platform/format";
import { t } from "../../platform/language";
import { presetName } from "../../platform/language/presets";
import { queueName } from "../../platform/names";
import { Count } from "../../platform/navigation";
import { useChanges } from "../../platform/stream";
import { deadlineOf as deadlineOfCase, stateOfCase } from "../../records/cases/forms";
import { useAuthorNames } from "../../records/conversations/authors";
import { useHasDraft } from "../../records/conversations/drafts";
import { useLabels } from "../../records/conversations/labels";
import {
  type Conversation,
  customerName,
  excerptOf,
  iconOf,
  mediumName,
  ownerOf,
  PRIORITIES,
  stateOfConversation,
  titleOf,
} from "../../records/conversations/names";
import { pickUp } from "../../records/tickets/dialling";
import {
  contactOf,
  customerOf,
  isCall,
  isTestCall,
  startOf,
  type Waiting,
} from "../../records/tickets/items";
import { stateOf } from "../../records/tickets/names";
import {
  command,
  liveCallOf,
  takesCalls,
  useAgent,
  usePhoneState,
} from "../../records/tickets/phone";
import { useTargets } from "../../records/tickets/targets";
import { useParty } from "../workspace/party";
import { isSelected, selection, toggleSelected } from "./selection";

/** A deadline is a warning once this share of the time for a reply is left. */
const WARNING_SHARE = 0.25;

/** More would push the conversations off the screen. */
const WAITING_ROWS_MAX = 4;

interface RowProps {
  href?: string;
  icon: IconName;
  /** What the icon stands for. */
  medium: string;
  name: string;
  time: string;
  isUnread?: boolean;
  isCurrent?: boolean;
  checkbox?: Children;
  children: Children;
}

function Row(props: RowProps) {
  const { href, icon, medium, name, time, isUnread, isCurrent, checkbox, children } = props;
  const Tag = href ? "a" : "div";
  return (
    <li>
      {checkbox}
      <Tag
        class={`item ${isUnread ? "unread" : ""}`}
        href={href}
        aria-current={isCurrent || undefined}
      >
        <span class="avatar tile" role="img" aria-label={medium} title={medium}>
          <Icon name={icon} />
        </span>
        <div>
          <div class="row">
            <bdi class="who truncate">{name}</bdi>
            <span class="push small muted num">{time}</span>
          </div>
          {children}
        </div>
      </Tag>
    </li>
  );
}

/** The last line of a row. A state with a tone stands out. */
function Facts({
  tone,
  word,
  facts,
}: {
  tone?: string;
  word?: string;
  facts: (string | false | null)[];
}) {
  return (
    <div class="row small muted">
      {tone && <span class={`status toned ${tone}`}>{word}</span>}
      <span class="truncate">{[!tone && word, ...facts].filter(Boolean).join(" · ")}</span>
    </div>
  );
}

export function deadlineOf({ waiting_since, due_at }: Conversation, now: number) {
  if (!waiting_since || !due_at) return undefined;
  if (due_at < now) return { tone: "danger", word: t("{0} overdue", span(now - due_at)) };
  const isNear = due_at - now < WARNING_SHARE * (due_at - waiting_since);
  return { tone: isNear ? "warn" : undefined, word: t("Due in {0}", span(due_at - now)) };
}

function Tags({ conversation }: { conversation: Conversation }) {
  const { priority } = conversation;
  const labels = useLabels().filter(({ id }) => conversation.labels.includes(id));
  const isPressing = priority === "high" || priority === "urgent";
  if (!isPressing && labels.length === 0) return null;
  return (
    <div class="row wrap tags">
      {isPressing && (
        <span class={`badge ${priority === "urgent" ? "danger" : "warn"}`}>
          {PRIORITIES[priority]}
        </span>
      )}
      {labels.map(({ id, name }) => (
        <bdi key={id} class="tag truncate">
          {name}
        </bdi>
      ))}
    </div>
  );
}

/** It covers the row's icon. */
function Checkbox({ conversation }: { conversation: Conversation }) {
  useStore(selection);
  return (
    <label class="check">
      <input
        type="checkbox"
        aria-label={t("Select {0}", titleOf(conversation))}
        checked={isSelected(conversation.id)}
        onClick={({ shiftKey }) => toggleSelected(conversation, shiftKey)}
      />
    </label>
  );
}

interface ConversationRowProps {
  row: Schemas["InboxRow"];
  href: string;
  isCurrent: boolean;
  now: number;
}

export function ConversationRow({ row, href, isCurrent, now }: ConversationRowProps) {
  const { conversation, unread } = row;
  const { id, state, status, waiting_since } = conversation;
  const nameOf = useAuthorNames();
  const hasDraft = useHasDraft(id) ?? row.has_draft;
  const agent = state === "closed" ? conversation.agent : ownerOf(conversation);
  const isOwn = agent === me.value?.user?.id;
  const transferredBy = isOwn && conversation.transferred_by;
  const deadline = status === "snoozed" ? undefined : deadlineOf(conversation, now);
  const word =
    (transferredBy && t("Transferred by {0}", nameOf(transferredBy))) ||
    (state === "closed" && !conversation.close_reason && presetName(conversation.disposition)) ||
    (status === "pending" ? t("Pending") : stateOfConversation(conversation).word);
  return (
    <Row
      href={href}
      icon={iconOf(conversation.medium)}
      medium={mediumName(conversation)}
      name={customerName(conversation)}
      time={span(now - (waiting_since ?? conversation.updated_at))}
      isUnread={unread > 0 || row.is_mentioned}
      isCurrent={isCurrent}
      checkbox={<Checkbox conversation={conversation} />}
    >
      <div class="row">
        <p class="truncate" dir="auto">
          {excerptOf(conversation, "preview")}
        </p>
        {row.is_mentioned && !unread && <span class="count new">@</span>}
        <Count unread={unread} />
      </div>
      <Facts
        {...(deadline ?? { word, tone: transferredBy ? "busy" : undefined })}
        facts={[
          Boolean(deadline && transferredBy) && word,
          conversation.is_forward && t("Third party"),
          hasDraft && t("Draft"),
          !isOwn && nameOf(agent),
          queueName(conversation.queue),
        ]}
      />
      <Tags conversation={conversation} />
    </Row>
  );
}

/** The unresolved cases that are assigned to the user. */
export function Cases() {
  const params = { assignee: me.value?.user?.id };
  const { items = [], next } = useQuery("GET /v1/cases", params, 6 * SLOW).data ?? {};
  return (
    <>
      {items.length > 0 && <h3 class="label row">{t("Your cases")}</h3>}
      <ul>
        {items.map((each) => (
          <Row
            key={each.id}
            href={url`/cases/${each.id}`}
            icon="case"
            medium={t("Case")}
            name={each.contact_name || t("Visitor")}
            time={`#${each.number}`}
          >
            <p class="truncate" dir="auto">
              {each.subject}
            </p>
            <Facts {...(deadlineOfCase(each) ?? stateOfCase(each))} facts={[]} />
          </Row>
        ))}
      </ul>
      {next && (
        <a class="label row" href="/cases?view=own">
          {t("Show more")}
        </a>
      )}
    </>
  );
}

function useCallerNames(tickets: Waiting[]) {
  const ids = tickets.flatMap((ticket) => contactOf(ticket) ?? []).sort();
  const query = useLatestQuery("GET /v1/contact-names", ids[0] ? { ids: `${ids}` } : null, ONCE);
  useChanges(ids, ({ kind }) => kind === "profile" && query.refresh());
  const names = query.data?.items;
  return (ticket: Waiting) =>
    isTestCall(ticket)
      ? t("Test call")
      : names?.find(({ id }) => id === contactOf(ticket))?.name || callerName(customerOf(ticket));
}

function describeSender(ticket: WaitingTicket, nameOf: (id: string) => string) {
  const sender = ticket.consulted_by ?? ticket.transferred_by;
  if (!sender) return false;
  return ticket.agent
    ? t("For you, from {0}", nameOf(sender))
    : ticket.kind === "consultation" && nameOf(sender);
}

function OwnCall({ item, now, isCurrent }: { item: Item; now: number; isCurrent: boolean }) {
  return (
    <Row
      icon="phone"
      medium={t("Call")}
      name={useParty(item)}
      href="/"
      time={duration(now - startOf(item))}
      isCurrent={isCurrent}
    >
      <Facts {...stateOf(item)} facts={[queueName(item.queue)]} />
    </Row>
  );
}

/** The agent's own calls, and the callers who wait for this agent. They come from the router. */
export function Calls({ isCurrent }: { isCurrent: boolean }) {
  const agent = useAgent();
  const own = agent?.state?.items.filter(isCall) ?? [];
  const waiting = usePhoneState().waiting.filter(
    (queued) => isCall(queued) && !own.some(({ ticket }) => ticket === queued.ticket),
  );
  const nameOf = useCallerNames(waiting.slice(0, WAITING_ROWS_MAX));
  const isFree = agent && takesCalls() && own.length === 0 && !liveCallOf(agent);
  const { queues } = useTargets();
  const local = useNow();
  const now = agent?.now() ?? local;
  const colleagueOf = useUserNames();
  const isLate = ({ kind, queue, entered_at }: Waiting) =>
    kind === "inbound" &&
    now - entered_at > 1000 * (queues.find(({ name }) => name === queue)?.target_s ?? Infinity);
  return (
    <>
      {own.length > 0 && <h3 class="label row">{t("Your call")}</h3>}
      <ul>
        {own.map((item) => (
          <OwnCall key={item.ticket} item={item} now={now} isCurrent={isCurrent} />
        ))}
      </ul>
      {waiting.length > 0 && <h3 class="label row">{t("Waiting in your queues")}</h3>}
      <ul>
        {waiting.slice(0, WAITING_ROWS_MAX).map((ticket) => (
          <Row
            key={ticket.ticket}
            icon="phone"
            medium={t("Call")}
            name={nameOf(ticket)}
            time={duration(now - ticket.entered_at)}
          >
            <Facts
              {...(isLate(ticket) ? { tone: "danger", word: t("Over target") } : {})}
              facts={[
                ticket.kind === "callback" && t("Call-back"),
                ticket.kind === "consultation" && t("Consulting"),
                describeSender(ticket, colleagueOf),
                queueName(ticket.queue),
                languageName(ticket.language),
              ]}
            />
            {isFree && (
              <Button
                kind="pick-up"
                icon="phone"
                onClick={() => command(pickUp(agent, ticket.ticket))}
              >
                {t("Pick up")}
              </Button>
            )}
          </Row>
        ))}
      </ul>
      {waiting.length > WAITING_ROWS_MAX && (
        <p class="label row">{t("More callers are waiting.")}</p>
      )}
    </>
  );
}
