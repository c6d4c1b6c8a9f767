import { useState } from "preact/hooks";
import { Callout, Card, type Columns, Empty, Meter, Segmented, Table } from "ui";
import { ONCE } from "ui/query";
import { useParam } from "ui/router";
import { request, type Schemas, useQuery, useUserNames } from "../api";
import { duration, percent, startOfDay } from "../format";
import { t } from "../language";
import { Form, Loaded, Page, Tabs, type Values } from "../page";
import { Editor } from "../pages/documents";
import { Forecast } from "./forecast";
import { Roster } from "./roster";

function Adherence() {
  const [days, setDays] = useParam("days", "1");
  const nameOf = useUserNames();
  const period = { from: startOfDay(Date.now(), 1 - Number(days)), to: startOfDay(Date.now(), 1) };
  const columns: Columns<Schemas["AgentAdherence"]> = {
    [t("Agent")]: ({ agent }) => nameOf(agent),
    [t("Adherence")]: ({ adherent_ms, rostered_ms }) =>
      rostered_ms ? (
        <span class="row score">
          <b class="num">{percent(adherent_ms / rostered_ms)}</b>
          <Meter share={adherent_ms / rostered_ms} />
        </span>
      ) : undefined,
    [`#${t("Rostered")}`]: (row) => duration(row.rostered_ms),
    [`#${t("Worked in shifts")}`]: (row) => duration(row.adherent_ms),
    [`#${t("Worked outside")}`]: (row) => duration(row.extra_ms),
  };
  const options = { "1": t("Today"), "7": t("7 days"), "30": t("30 days") };
  return (
    <Card
      title={t("Adherence")}
      tools={<Segmented label={t("Period")} options={options} value={days} onChange={setDays} />}
    >
      <Loaded query={useQuery("GET /v1/adherence", period)}>
        {({ items }) => (
          <Table
            label={t("Adherence")}
            rows={items}
            id={({ agent }) => agent}
            columns={columns}
            empty={<Empty icon="user" title={t("Nobody was rostered or has worked")} />}
          />
        )}
      </Loaded>
    </Card>
  );
}

function Settings({ text, version, onSaved }: Schemas["WorkforceView"] & { onSaved: () => void }) {
  const [isSaved, setSaved] = useState(false);
  const save = async (values: Values) => {
    setSaved(false);
    await request("PUT /v1/workforce", {}, { text: values.text("text"), version });
    onSaved();
    setSaved(true);
  };
  return (
    <Card title={t("Goals, teams and leave")}>
      <Form submit={t("Save")} onSubmit={save}>
        <Editor text={text} />
        {isSaved && (
          <Callout tone="ok" icon="check">
            {t("Saved.")}
          </Callout>
        )}
      </Form>
    </Card>
  );
}

export function WorkforcePage({ id }: { id: string }) {
  const query = useQuery("GET /v1/workforce", {}, ONCE);
  const tabs = {
    "/workforce": t("Forecast"),
    "/workforce/roster": t("Roster"),
    "/workforce/adherence": t("Adherence"),
    "/workforce/settings": t("Settings"),
  };
  const Section =
    id === "roster"
      ? Roster
      : id === "adherence"
        ? Adherence
        : id === "settings"
          ? Settings
          : Forecast;
  return (
    <Page title={t("Workforce")} tools={<Tabs path={location.pathname} tabs={tabs} />}>
      <Loaded query={query}>{(view) => <Section {...view} onSaved={query.refresh} />}</Loaded>
    </Page>
  );
}
