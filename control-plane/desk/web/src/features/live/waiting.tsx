// The customers whom no agent has taken yet: callers first, and then conversations in the inbox's order.
import { Card, type Columns, Icon, type IconName, Status, Table, url } from "ui";
import { LIVE, SLOW } from "ui/query";
import type { WaitingTicket } from "voxmesh";
import { can, useLatestQuery, useQuery } from "../../platform/api";
import { callerName, span } from "../../platform/format";
import { t } from "../../platform/language";
import { customerName, iconOf, mediumName } from "../../records/conversations/names";
import { contactOf, customerOf } from "../../records/tickets/items";
import { useContactNames } from "./names";

const SHOWN = 6;
/** From this share of its time on, a wait is near its target. */
const NEAR = 0.75;

interface Customer {
  id: string;
  icon: IconName;
  medium: string;
  name: string;
  href?: string;
  about?: string;
  queue: string;
  since: number;
  due: number | null;
}

interface WaitingProps {
  calls: WaitingTicket[];
  /** Of all channels, also those that are not listed. */
  total: number;
  queue: string;
  now: number;
}

export function Waiting({ calls, total, queue, now }: WaitingProps) {
  const targets = useQuery("GET /v1/centre", {}, 6 * SLOW).data?.queues;
  const filter = can("contacts") ? ({ view: "unassigned", queue } as const) : null;
  const entries = useLatestQuery("GET /v1/inbox", filter, 2 * LIVE).data?.items ?? [];
  const nameOf = useContactNames(calls.map(contactOf));
  const callers = calls.map((call): Customer => {
    const contact = contactOf(call);
    const target = targets?.find(({ name }) => name === call.queue)?.target_s;
    const isCallback = call.kind === "callback";
    return {
      id: call.ticket,
      icon: "phone",
      medium: t("Call"),
      name: nameOf(contact) || callerName(customerOf(call)),
      href: contact && can("contacts") ? url`/contacts/${contact}` : undefined,
      about: isCallback ? t("Asked for a call-back") : undefined,
      queue: call.queue,
      since: call.entered_at,
      due: target === undefined || isCallback ? null : call.entered_at + target * 1000,
    };
  });
  const writers = entries.map(
    ({ conversation }): Customer => ({
      id: conversation.id,
      icon: iconOf(conversation.medium),
      medium: mediumName(conversation),
      name: customerName(conversation),
      href: url`/conversations/${conversation.id}`,
      about: conversation.subject || conversation.question,
      queue: conversation.queue,
      since: conversation.waiting_since ?? conversation.updated_at,
      due: conversation.due_at,
    }),
  );
  const urgency = ({ since, due }: Customer) => {
    if (due === null) return undefined;
    if (now > due) return <Status tone="danger" word={t("Over target")} />;
    const isNear = now - since > NEAR * (due - since);
    return (
      <Status tone={isNear ? "warn" : "ok"} word={isNear ? t("Near target") : t("Within target")} />
    );
  };
  const columns: Columns<Customer> = {
    [t("Customer")]: ({ icon, medium, name, href }) => (
      <a class="row name" href={href}>
        <Icon name={icon} />
        <span class="hidden">{medium}</span>
        <bdi class="truncate">{name}</bdi>
      </a>
    ),
    [t("About")]: ({ about }) => about && <bdi class="secondary">{about}</bdi>,
    [t("Queue")]: ({ queue }) => queue,
    [`#${t("Waiting")}`]: ({ since }) => span(now - since),
    [t("Status")]: urgency,
  };
  const all = writers.length > 0 && (
    <a class="link" href={url`/inbox/unassigned?queue=${queue}`}>
      {t("Unassigned conversations")}
    </a>
  );
  return (
    <Card title={t("Waiting customers")} note={total > 0 && `${total}`} tools={all}>
      <Table
        label={t("Waiting customers")}
        rows={[...callers, ...writers].slice(0, Math.max(SHOWN, callers.length))}
        columns={columns}
        empty={total === 0 && <p class="padded muted">{t("Nobody is waiting")}</p>}
      />
    </Card>
  );
}
