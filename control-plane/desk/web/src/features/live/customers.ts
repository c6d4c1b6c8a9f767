// The customers whom no agent has taken yet: callers from the router, and conversations from the database.
import { type IconName, url } from "ui";
import { LIVE } from "ui/query";
import type { WaitingTicket } from "voxmesh";
import { can, type Schemas, useLatestQuery, useUserNames } from "../../platform/api";
import { callerName } from "../../platform/format";
import {
  customerName,
  excerptOf,
  iconOf,
  isCall,
  mediumName,
} from "../../records/conversations/names";
import { contactOf, customerOf } from "../../records/tickets/items";
import { t } from "../settings/language";
import type { Line } from "./lines";
import { useContactNames } from "./names";

export interface Customer {
  /** Of the ticket of a call, or else of the conversation. */
  id: string;
  group?: string;
  icon: IconName;
  medium: string;
  name: string;
  href?: string;
  about?: string;
  queue: string;
  language: string | null;
  since: number;
  due: number | null;
  /** The customer expects no answer at once, as after an e-mail. */
  isDeferred: boolean;
  isUpset: boolean;
  /** The agent whose phone rings. */
  offeredTo?: string | null;
}

/** Returns how much of the target's time has passed. */
export const shareOfTarget = ({ since, due }: Customer, now: number) =>
  due === null ? 0 : (now - since) / Math.max(1, due - since);

function describeCall(
  { kind, outbound, to, agent }: WaitingTicket,
  nameOf: (id: string) => string,
  earlierCalls = 0,
) {
  if (kind === "callback") return t("Asked for a call-back");
  if (kind === "consultation") return t("Consulting");
  if (agent) return t("Waiting for {0}", nameOf(agent));
  if (earlierCalls > 0) return t("Call no. {0} in 24 hours", earlierCalls + 1);
  return to && !outbound ? t("Called {0}", to) : undefined;
}

function describeConversation(conversation: Schemas["ConversationView"]) {
  const text = excerptOf(conversation, "question");
  return text && text === conversation.question ? `“${text}”` : text;
}

interface Sources {
  calls: WaitingTicket[];
  upsetCalls: string[];
  lines: Line[];
  queues: Schemas["Queue"][];
  queue: string;
  now: number;
}

/** Returns the most urgent first. */
export function useCustomers(sources: Sources): Customer[] {
  const { calls, upsetCalls, lines, queues, queue, now } = sources;
  const callers = [...new Set(calls.flatMap((call) => contactOf(call) ?? []))].sort().join();
  const params = can("contacts") ? { queue, callers } : null;
  const stored = useLatestQuery("GET /v1/live/waiting", params, 2 * LIVE).data;
  const nameOf = useContactNames(calls.map(contactOf));
  const userOf = useUserNames();
  const ofCall = (call: WaitingTicket): Customer => {
    const contact = contactOf(call);
    const target = queues.find(({ name }) => name === call.queue)?.target_s;
    const isDeferred = call.kind === "callback";
    return {
      id: call.ticket,
      group: "voice",
      icon: "phone",
      medium: t("Call"),
      name: nameOf(contact) || callerName(customerOf(call)),
      href: contact && can("contacts") ? url`/contacts/${contact}` : undefined,
      about: describeCall(call, userOf, stored?.earlier_calls[contact ?? ""]),
      queue: call.queue,
      language: call.language,
      since: call.entered_at,
      due: target === undefined || isDeferred ? null : call.entered_at + target * 1000,
      isDeferred,
      // A waiting ticket names its call only in its id.
      isUpset: upsetCalls.some((id) => call.ticket.startsWith(`CA${id}-`)),
      offeredTo: call.offered_to,
    };
  };
  const ofConversation = (conversation: Schemas["ConversationView"]): Customer => ({
    id: conversation.id,
    group: lines.find(({ text, group }) => group && text?.channel === conversation.channel)?.group,
    icon: iconOf(conversation.medium),
    medium: mediumName(conversation),
    name: customerName(conversation),
    href: url`/conversations/${conversation.id}`,
    about: describeConversation(conversation),
    queue: conversation.queue,
    language: null,
    since: conversation.waiting_since ?? conversation.updated_at,
    due: conversation.due_at,
    isDeferred: conversation.medium === "email" || isCall(conversation.medium),
    isUpset: conversation.sentiment === "negative",
  });
  return [...calls.map(ofCall), ...(stored?.conversations ?? []).map(ofConversation)]
    .filter((customer) => !queue || customer.queue === queue)
    .sort(
      (left, right) =>
        Number(left.isDeferred) - Number(right.isDeferred) ||
        shareOfTarget(right, now) - shareOfTarget(left, now),
    );
}
