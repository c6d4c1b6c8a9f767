import { Card, type Columns, Empty, Meter, Segmented } from "ui";
import { ONCE } from "ui/query";
import { useParam } from "ui/router";
import { type Schemas, useQuery, useUserNames } from "../../platform/api";
import { hoursAndMinutes, PERIODS, percent, startOfDay, timeZone } from "../../platform/format";
import { ListTable } from "../../platform/list";
import { Loaded, Page, Tabs } from "../../platform/page";
import { WorkforceEditor } from "../settings/documents";
import { t } from "../settings/language";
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
    [`#${t("Rostered")}`]: (row) => hoursAndMinutes(row.rostered_ms),
    [`#${t("Worked in shifts")}`]: (row) => hoursAndMinutes(row.adherent_ms),
    [`#${t("Worked outside")}`]: (row) => hoursAndMinutes(row.extra_ms),
  };
  return (
    <Card
      title={t("Adherence")}
      tools={<Segmented label={t("Period")} options={PERIODS} value={days} onChange={setDays} />}
    >
      <ListTable
        query={useQuery("GET /v1/adherence", period)}
        label={t("Adherence")}
        id={({ agent }) => agent}
        columns={columns}
        empty={<Empty icon="user" title={t("Nobody was rostered or has worked")} />}
      />
    </Card>
  );
}

function Planning({ id }: { id: string }) {
  const query = useQuery("GET /v1/workforce", { time_zone: timeZone }, ONCE);
  const tabs = {
    "/workforce": t("Forecast"),
    "/workforce/roster": t("Roster"),
    "/workforce/adherence": t("Adherence"),
    "/workforce/settings": t("Settings"),
  };
  const Section = id === "roster" ? Roster : id === "adherence" ? Adherence : Forecast;
  return (
    <Page title={t("Workforce")} tools={<Tabs path={location.pathname} tabs={tabs} />}>
      <Loaded query={query}>{(view) => <Section {...view} onSaved={query.refresh} />}</Loaded>
    </Page>
  );
}

export const WorkforcePage = ({ id }: { id: string }) =>
  id === "settings" ? <WorkforceEditor /> : <Planning id={id} />;
