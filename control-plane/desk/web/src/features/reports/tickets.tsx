// The tickets behind a figure.

import { Button, type Columns, Dialog, dialog, Empty, target, url } from "ui";
import { ONCE } from "ui/query";
import { can, type Schemas, useUserNames } from "../../platform/api";
import { DAY_MS, duration, moment, span, startOfDay } from "../../platform/format";
import { presetName } from "../../platform/language/presets";
import { ListTable, usePages } from "../../platform/list";
import { queueName } from "../../platform/names";
import type { Operations } from "../../schema";
import { t } from "../settings/language";
import { CsvLink } from "./csv";
import { nameOfResult } from "./result-names";

export type Selection = Operations["GET /v1/report"]["params"];

export const isText = ({ channel }: Selection) => ["text", "chat", "email"].includes(channel ?? "");
export const countedName = (selection: Selection) =>
  isText(selection) ? t("Conversations") : t("Calls");

/** Returns the end of the day or hour that begins at a time. */
export const endOf = (from: number, { group }: Selection) =>
  group === "day" ? startOfDay(from, 1) : from + DAY_MS / 24;

/** Such as 2:47, 95 min or 3 days. */
export function time(seconds?: number | null) {
  if (seconds == null) return undefined;
  return seconds < 3600 ? duration(seconds * 1000) : span(seconds * 1000);
}

function pathOf({ call_id, conversation_id }: Schemas["TicketRow"]) {
  if (conversation_id) return url`/conversations/${conversation_id}`;
  return call_id ? url`/calls/${call_id}` : undefined;
}

function Tickets({ selection }: { selection: Selection }) {
  const with_customers = can("contacts");
  // Each reading of the customers adds a row to the audit log, so it is not polled.
  const query = usePages("GET /v1/tickets", { ...selection, with_customers }, ONCE);
  const nameOf = useUserNames();
  const columns: Columns<Schemas["TicketRow"]> = {
    [t("Date and time")]: (ticket) => {
      const href = can("contacts") && pathOf(ticket);
      return href ? <a href={href}>{moment(ticket.entered_at)}</a> : moment(ticket.entered_at);
    },
    ...(with_customers && {
      [t("Customer")]: ({ customer }: Schemas["TicketRow"]) =>
        customer ? <bdi>{customer}</bdi> : undefined,
    }),
    [t("Queue")]: (ticket) => queueName(ticket.queue) || undefined,
    [t("Result")]: ({ is_warm_transfer, call_result, result }) =>
      is_warm_transfer
        ? t("Warm transfer")
        : nameOfResult(selection.call_result ? call_result : result),
    [t("Agent")]: (ticket) => nameOf(ticket.agent) || undefined,
    [t("Outcome")]: (ticket) => presetName(ticket.disposition) || undefined,
    [`#${selection.result === "resolved" ? t("Resolution time") : t("Waited")}`]: (ticket) =>
      ticket.result === "waiting" || ticket.is_warm_transfer || !ticket.queue
        ? undefined
        : time(ticket.wait_ms / 1000),
    [`#${t("Handle time")}`]: ({ talk_ms, hold_ms, wrap_ms }) =>
      time((talk_ms + hold_ms + wrap_ms) / 1000 || null),
    ...(!isText(selection) && {
      [`#${t("Score")}`]: (ticket: Schemas["TicketRow"]) => ticket.score,
    }),
  };
  return (
    <Dialog title={countedName(selection)}>
      <div class="tickets">
        <ListTable
          query={query}
          label={countedName(selection)}
          columns={columns}
          empty={<Empty icon="search" title={t("Nothing was found.")} />}
        />
      </div>
      <footer>
        <CsvLink href={target("GET /v1/tickets.csv", selection)} />
      </footer>
    </Dialog>
  );
}

/** A count that opens its tickets, which are inbound unless the selection says otherwise. */
export function TicketCount({ count, selection }: { count: number; selection: Selection }) {
  const open = () => dialog.set(<Tickets selection={{ direction: "inbound", ...selection }} />);
  return count ? (
    <Button kind="link" onClick={open}>
      {count}
    </Button>
  ) : (
    <>0</>
  );
}
