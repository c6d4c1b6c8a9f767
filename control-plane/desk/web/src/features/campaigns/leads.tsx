// A campaign's leads: counted by their state, or listed.
import {
  Button,
  Card,
  type Columns,
  dialog,
  Empty,
  Meter,
  Select,
  Status,
  Table,
  type Tone,
  url,
} from "ui";
import { useParam } from "ui/router";
import type { Schemas } from "../../platform/api";
import { count, nearMoment } from "../../platform/format";
import { t } from "../../platform/language";
import { ListTable, usePages } from "../../platform/list";
import { LeadImport } from "./imports";
import { outcomeName } from "./names";

const NAMES: Record<string, string> = {
  due: t("Due"),
  later: t("Later"),
  calling: t("In progress"),
  done: t("Finished"),
};
const TONES: Record<string, Tone> = { due: "busy", later: "warn", calling: "ok" };

const status = ({ state }: { state: string }) => (
  <Status tone={TONES[state] ?? "idle"} word={NAMES[state] ?? state} />
);
const result = ({ result }: { result: string | null }) => result && outcomeName(result);

const importButton = (id: string) => (
  <Button icon="save" onClick={() => dialog.set(<LeadImport id={id} />)}>
    {t("Import leads")}
  </Button>
);

interface Props {
  id: string;
  leads: Schemas["LeadCount"][];
}

const sum = (leads: Props["leads"]) => leads.reduce((sum, { count }) => sum + count, 0);

export function LeadCounts({ id, leads }: Props) {
  const total = sum(leads);
  const columns: Columns<Schemas["LeadCount"]> = {
    [t("Status")]: (row) => (
      <a href={url`/campaigns/${id}?view=leads&state=${row.state}`}>{status(row)}</a>
    ),
    [t("Result")]: result,
    [`#${t("Leads")}`]: (row) => (
      <span class="row end score">
        {count(row.count)} <Meter share={row.count / total} />
      </span>
    ),
  };
  return (
    <Card title={t("Leads")} note={count(total)} tools={importButton(id)}>
      <Table
        label={t("Leads")}
        rows={leads}
        id={({ state, result }) => state + result}
        columns={columns}
        empty={<Empty icon="user" title={t("There are no leads yet")} />}
      />
    </Card>
  );
}

export function LeadList({ id, leads }: Props) {
  const [state, setState] = useParam("state");
  const columns: Columns<Schemas["LeadView"]> = {
    [t("Name|person")]: ({ contact }) =>
      contact ? (
        <a class="medium" href={url`/contacts/${contact.id}`}>
          <bdi>{contact.name || t("Anonymous customer")}</bdi>
        </a>
      ) : (
        <span class="muted">{t("You may not see this")}</span>
      ),
    [t("Phone")]: ({ contact }) => contact?.formatted_number,
    [t("Status")]: status,
    [`#${t("Attempts")}`]: ({ attempts }) => attempts,
    [t("Result")]: result,
    [t("Not before")]: ({ next_attempt_at }) => next_attempt_at && nearMoment(next_attempt_at),
  };
  const options = { "": t("Any status"), ...NAMES };
  return (
    <Card
      title={t("Leads")}
      note={count(sum(leads.filter((row) => !state || row.state === state)))}
      tools={[
        <Select
          key="state"
          label={t("Status")}
          options={options}
          value={state}
          onChange={setState}
        />,
        importButton(id),
      ]}
    >
      <ListTable
        query={usePages("GET /v1/campaigns/{id}/leads", {
          id,
          state: state as Schemas["LeadState"],
        })}
        label={t("Leads")}
        columns={columns}
        empty={
          <Empty
            icon="user"
            title={state ? t("Nothing was found.") : t("There are no leads yet")}
          />
        }
      />
    </Card>
  );
}
