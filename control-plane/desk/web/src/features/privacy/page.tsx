import { Card, type Columns, Command, Empty, Input, Status, url } from "ui";
import { LIVE } from "ui/query";
import { useParam } from "ui/router";
import { type Schemas, useUserNames } from "../../platform/api";
import { moment } from "../../platform/format";
import { ServerText } from "../../platform/language/server";
import { ListTable, usePages } from "../../platform/list";
import { Page, Tabs } from "../../platform/page";
import { t } from "../settings/language";

/** Where an erased person may still appear. */
function Remaining({ erased: { remaining: of, review } }: Pick<Schemas["Receipt"], "erased">) {
  const link = (href: string, text: string, key = href) => (
    <a key={key} href={href}>
      {text}
    </a>
  );
  const mention = (it: Schemas["ErasureMention"]) => {
    const text =
      it.found === "quotation"
        ? t("A message that quotes the person")
        : t("A message that names the person");
    const number = it.conversation_number ? ` (#${it.conversation_number})` : "";
    return link(url`/conversations/${it.conversation_id}`, text + number, it.message_id);
  };
  return (
    <div class="stack tight long">
      {of.contacts.map((id) => link(url`/contacts/${id}`, t("A contact with the same address")))}
      {of.conversations.map((id) =>
        link(url`/conversations/${id}`, t("A conversation that may quote the person")),
      )}
      {of.unchanged_conversations.map((id) =>
        link(url`/conversations/${id}`, t("A conversation that could not be changed")),
      )}
      {review?.messages.map(mention)}
      {review?.documents.map((name) => (
        <code key={name}>{name}</code>
      ))}
      {review && !review.is_complete && <span>{t("Further messages may name the person.")}</span>}
    </div>
  );
}

function Erasures() {
  const query = usePages("GET /v1/erasures", {}, LIVE);
  const nameOf = useUserNames();
  const status = ({ finished_at, erased }: Schemas["Receipt"]) => {
    if (erased.problem || erased.remaining.unchanged_conversations.length)
      return <Status tone="warn" word={t("Incomplete")} />;
    return finished_at ? (
      <Status tone="ok" word={t("Complete")} />
    ) : (
      <Status tone="busy" word={t("In progress")} />
    );
  };
  const columns: Columns<Schemas["Receipt"]> = {
    [t("Date and time")]: (receipt) => moment(receipt.created_at),
    [t("Contact")]: ({ pseudonym }) => <span class="mono">{pseudonym}</span>,
    [t("Requested by")]: (receipt) => nameOf(receipt.requested_by),
    [t("Status")]: status,
    [`#${t("Calls")}`]: ({ erased }) => erased.calls,
    [`#${t("Messages")}`]: ({ erased }) => erased.messages,
    [`#${t("Notes")}`]: ({ erased }) => erased.notes,
    [`#${t("Recordings")}`]: ({ erased }) => erased.recordings,
    [`#${t("Mesh records")}`]: ({ erased }) => erased.mesh_records,
    [t("Remaining")]: ({ erased }) => <Remaining erased={erased} />,
    [t("Problem")]: ({ erased }) =>
      erased.problem && (
        <p class="long">
          <ServerText text={erased.problem} />
        </p>
      ),
    [t("Receipt")]: ({ id }) => (
      <a href={url`/v1/erasures/${id}`} download={`erasure-${id}.json`}>
        JSON
      </a>
    ),
  };
  const empty = (
    <Empty icon="shield" title={t("Nobody has been erased")}>
      <p>{t("To export or erase a person's data, open the contact.")}</p>
    </Empty>
  );
  return (
    <Card title={t("Erasures")}>
      <ListTable query={query} label={t("Erasures")} columns={columns} empty={empty} />
    </Card>
  );
}

/** Shows a user by name, a count in words, and anything else as the id that it is. */
function Party({ id }: { id: string }) {
  const name = useUserNames()(id);
  const count = /^(\d+) (records|rows|messages|changes)$/.exec(id)?.[1];
  if (count) return <>{t("Records: {0}", count)}</>;
  if (id === "command") return <>{t("Command line")}</>;
  return name === id ? <code>{id}</code> : <bdi>{name}</bdi>;
}

function AuditLog({
  subject,
  onSubject,
}: {
  subject: string;
  onSubject: (subject: string) => void;
}) {
  const query = usePages("GET /v1/audit", { about: subject });
  const columns: Columns<Schemas["AuditRow"]> = {
    [`#${t("Row")}`]: (row) => row.seq,
    [t("Date and time")]: (row) => moment(row.at),
    [t("User")]: (row) => <Party id={row.actor} />,
    [t("IP address")]: (row) => row.client ?? undefined,
    [t("Action")]: (row) => <code>{row.action}</code>,
    [t("Subject|object")]: ({ subject }) =>
      /^[\da-f]{8}-/.test(subject) ? (
        <a class="mono" href={url`/privacy/audit?subject=${subject}`}>
          {subject}
        </a>
      ) : (
        subject && <Party id={subject} />
      ),
  };
  return (
    <Card
      title={t("Audit log")}
      tools={
        <Input label={t("Contact id, or user's e-mail")} value={subject} onInput={onSubject} />
      }
      footer={<Command text="desk audit verify" />}
    >
      <ListTable
        query={query}
        label={t("Audit log")}
        columns={columns}
        empty={<Empty icon="search" title={t("Nothing was found.")} />}
      />
    </Card>
  );
}

export function PrivacyPage({ id }: { id: string }) {
  const [subject, setSubject] = useParam("subject");
  const tabs = { "/privacy": t("Erasures"), "/privacy/audit": t("Audit log") };
  return (
    <Page title={t("Privacy")} tools={<Tabs path={location.pathname} tabs={tabs} />}>
      {id === "audit" ? <AuditLog subject={subject} onSubject={setSubject} /> : <Erasures />}
    </Page>
  );
}
