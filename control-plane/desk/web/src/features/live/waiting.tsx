import { Badge, Button, Card, type Columns, Icon, Status, Table, url } from "ui";
import { useParam } from "ui/router";
import type { Agent } from "voxmesh";
import { can, useUserNames } from "../../platform/api";
import { duration, languageName, span } from "../../platform/format";
import { queueName } from "../../platform/names";
import { t } from "../settings/language";
import { AssignButton, canAssign } from "./assign";
import { type Customer, shareOfTarget } from "./customers";

const SHOWN = 5;
/** From this share of its time on, a wait is near its target. */
const NEAR = 0.75;

/** Such as 2:48, and from ten minutes on 31 min. */
export const waitText = (ms: number) => (ms < 600_000 ? duration(ms) : span(ms));

interface WaitingProps {
  customers: Customer[];
  /** Of all channels, also those that are not listed. */
  total: number;
  queue: string;
  socket?: Agent;
  now: number;
}

export function Waiting({ customers, total, queue, socket, now }: WaitingProps) {
  const [wanted, setWanted] = useParam("waiting");
  const userName = useUserNames();
  const urgency = (customer: Customer) => {
    if (customer.due === null) return undefined;
    if (now > customer.due) return <Status tone="danger" word={t("Over target")} />;
    const isNear = shareOfTarget(customer, now) > NEAR;
    return (
      <Status tone={isNear ? "warn" : "ok"} word={isNear ? t("Near target") : t("Within target")} />
    );
  };
  const columns: Columns<Customer> = {
    [t("Customer")]: ({ icon, medium, name, href, isUpset }) => (
      <a class="row name" href={href}>
        <Icon name={icon} kind="muted" />
        <span class="hidden">{medium}</span>
        <bdi class="truncate">{name}</bdi>
        {isUpset && <Badge tone="warn" word={t("Upset")} />}
      </a>
    ),
    [t("About")]: ({ about }) => (about ? <bdi class="secondary">{about}</bdi> : undefined),
    [t("Queue")]: ({ queue, language }) =>
      language ? `${queueName(queue)} · ${languageName(language)}` : queueName(queue),
    [`#${t("Waiting")}`]: ({ since }) => waitText(now - since),
    [t("Status")]: urgency,
    [`#${t("Action")}`]: (customer) =>
      customer.offeredTo ? (
        <span class="small muted">
          {t("Ringing")} · <bdi>{userName(customer.offeredTo)}</bdi>
        </span>
      ) : (
        canAssign(customer, socket) && <AssignButton customer={customer} socket={socket} />
      ),
  };
  const showsAll = wanted === "all";
  const rows = showsAll ? customers : customers.slice(0, SHOWN);
  const toggle = customers.length > SHOWN && (
    <Button kind="link" onClick={() => setWanted(showsAll ? "" : "all")}>
      {showsAll ? t("View fewer") : t("View all {0}", Math.max(total, customers.length))}
    </Button>
  );
  // Both lists have a limit, and an administrator may not read conversations.
  const isCut = rows.length === customers.length && total > rows.length;
  const footer = isCut && (rows.length >= SHOWN || !can("contacts")) && (
    <>
      {t("{0} more", total - rows.length)}
      {can("contacts") && (
        <a class="link push" href={url`/inbox/unassigned?queue=${queue}`}>
          {t("Unassigned conversations")}
        </a>
      )}
    </>
  );
  return (
    <Card
      title={t("Waiting customers")}
      note={rows.length > 1 && t("Most urgent first")}
      tools={toggle}
      footer={footer}
      class="live-waiting"
    >
      <Table
        label={t("Waiting customers")}
        rows={rows}
        columns={columns}
        pageSize={100}
        empty={total === 0 && <p class="padded muted">{t("Nobody is waiting")}</p>}
      />
    </Card>
  );
}
