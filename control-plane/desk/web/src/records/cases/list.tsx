import { Card, type Columns, Empty, Input, Segmented, Status, url } from "ui";
import { useParam } from "ui/router";
import { me, useUserNames } from "../../platform/api";
import { recently } from "../../platform/format";
import { t } from "../../platform/language";
import { ListTable, usePages } from "../../platform/list";
import { Page } from "../../platform/page";
import { type Case, deadlineOf, stateOfCase, useCaseTypes } from "./forms";

function Cases({ view, number }: { view: string; number: string }) {
  const types = useCaseTypes();
  const nameOf = useUserNames();
  const query = usePages("GET /v1/cases", {
    view: (view === "own" ? "open" : view) as "open",
    assignee: view === "own" ? me.value?.user?.id : undefined,
    number: Number(number.replace(/\D/g, "").slice(0, 15)),
  });
  const columns: Columns<Case> = {
    [t("Case")]: ({ id, number, subject }) => (
      <div class="truncate excerpt">
        <a class="medium" href={url`/cases/${id}`}>
          <span class="muted num">#{number}</span> <bdi>{subject}</bdi>
        </a>
      </div>
    ),
    [t("Customer")]: ({ contact_name }) => <bdi>{contact_name || t("Visitor")}</bdi>,
    [t("Type")]: ({ type }) => types[type]?.title ?? type,
    [t("Status")]: (row) => <Status {...stateOfCase(row)} />,
    [t("Deadline")]: (row) => {
      const deadline = deadlineOf(row);
      return deadline && <Status {...deadline} />;
    },
    [t("Assignee")]: ({ assignee }) => (assignee ? nameOf(assignee) : undefined),
    [`#${t("Opened")}`]: (row) => recently(row.created_at),
  };
  const empty = (
    <Empty icon="case" title={t("There are no cases")}>
      <p>{t("Open one from a conversation or a contact, or let a flow do it.")}</p>
    </Empty>
  );
  return <ListTable query={query} label={t("Cases")} columns={columns} empty={empty} />;
}

export function CasesPage() {
  const [view, setView] = useParam("view", "open");
  const [number, setNumber] = useParam("number");
  const views = {
    open: t("Open cases"),
    own: t("Cases assigned to you"),
    overdue: t("Overdue"),
    approval: t("Cases that need approval"),
    resolved: t("Resolved cases"),
  };
  const tools = (
    <>
      <Segmented label={t("Status")} options={views} value={view} onChange={setView} />
      <Input label={t("Number of a case")} value={number} onInput={setNumber} />
    </>
  );
  return (
    <Page title={t("Cases")}>
      <Card title={t("Cases")} tools={tools}>
        <Cases view={view} number={number} />
      </Card>
    </Page>
  );
}
