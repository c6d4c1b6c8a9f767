// One campaign, live.

import { Badge, Callout, Card, type Columns, Empty, Figure, Meter, Segmented, url } from "ui";
import { LIVE } from "ui/query";
import { navigate, useParam } from "ui/router";
import { can, request, type Schemas, useQuery, useUserNames } from "../../platform/api";
import { DangerButton } from "../../platform/form";
import { count, formatTime, percent } from "../../platform/format";
import { t } from "../../platform/language";
import { presetName } from "../../platform/language/presets";
import { ServerText } from "../../platform/language/server";
import { ListTable, usePages } from "../../platform/list";
import { displayName, queueName } from "../../platform/names";
import { Loaded, Page } from "../../platform/page";
import { CampaignEditor } from "../settings/documents";
import { LeadCounts, LeadList } from "./leads";
import { StartStop } from "./list";
import {
  abandonment,
  type Campaign,
  explainSlowdown,
  modeName,
  outcomeName,
  stateOf,
} from "./names";

function Today({ campaign }: { campaign: Campaign }) {
  const { today, mode, ceiling_percent, free } = campaign;
  const used = today.abandoned / (today.answered || 1) / (ceiling_percent / 100);
  return (
    <dl class="card figures">
      <Figure name={t("Calls today")} value={count(today.calls)}>
        {modeName(mode)}
      </Figure>
      <Figure name={t("Answered")} value={count(today.answered)}>
        {t("{0} machines", today.machines)}
      </Figure>
      {mode === "predictive" && (
        <Figure
          name={t("Abandoned")}
          value={abandonment(campaign)}
          unit={` / ${percent(ceiling_percent / 100, 1)}`}
        >
          <Meter share={used || 0} tone={used > 1 ? "danger" : "ok"} />
          {t("{0} late", today.late)}
        </Figure>
      )}
      <Figure name={t("In progress")} value={today.open}>
        {mode !== "agentless" && t("{0} ringing", today.ringing)}
      </Figure>
      {mode !== "agentless" && (
        <Figure name={t("Free agents")} value={campaign.is_running ? free : undefined}>
          {queueName(campaign.queue)}
        </Figure>
      )}
    </dl>
  );
}

function Attempts({ id }: { id: string }) {
  const nameOf = useUserNames();
  const columns: Columns<Schemas["AttemptView"]> = {
    [t("Call")]: ({ placed_at, call_id, result }) => {
      const time = formatTime(placed_at, { dateStyle: "short", timeStyle: "medium" });
      return call_id && result && can("contacts") ? (
        <a href={url`/calls/${call_id}`}>{time}</a>
      ) : (
        time
      );
    },
    [t("Result")]: ({ result, is_late }) => (
      <>
        {result ? outcomeName(result) : t("In progress")}{" "}
        {is_late && <span class="tag">{t("Connected late")}</span>}
      </>
    ),
    [t("Agent")]: ({ agent }) => nameOf(agent) || undefined,
    [t("Outcome")]: ({ disposition }) => disposition && presetName(disposition),
  };
  return (
    <Card title={t("Attempts")}>
      <ListTable
        query={usePages("GET /v1/campaigns/{id}/attempts", { id }, LIVE)}
        label={t("Attempts")}
        columns={columns}
        empty={<Empty icon="phone" title={t("Nobody has been called")} />}
      />
    </Card>
  );
}

function Overview({ id }: { id: string }) {
  const query = useQuery("GET /v1/campaigns/{id}", { id }, LIVE);
  const view = query.data;
  const [section, setSection] = useParam("view", "overview");
  const remove = () =>
    request("DELETE /v1/campaigns/{id}", { id }).then(() => navigate("/campaigns"));
  const tools = view && (
    <>
      <Badge {...stateOf(view.campaign)} />
      <Segmented
        label={t("Sections")}
        options={{ overview: t("Overview"), leads: t("Leads") }}
        value={section}
        onChange={setSection}
      />
      <span class="row push">
        <DangerButton
          title={t("Delete")}
          warning={t("Its leads are deleted, and their contacts stay.")}
          run={remove}
        />
        <a class="button" href={url`/campaigns/${id}?edit=1`}>
          {t("Edit")}
        </a>
        <StartStop {...view.campaign} />
      </span>
    </>
  );
  return (
    <Page title={displayName("campaign", id)} tools={tools}>
      <Loaded query={query}>
        {({ campaign, leads }) => (
          <>
            {campaign.problem && (
              <Callout tone="danger">
                <ServerText text={campaign.problem} />
              </Callout>
            )}
            {campaign.slowdown && (
              <Callout tone="warn">{explainSlowdown(campaign.slowdown)}</Callout>
            )}
            {campaign.today.is_suspended && (
              <Callout tone="warn">
                {t("A call was connected late. For five minutes, each call has a free agent.")}
              </Callout>
            )}
            <Today campaign={campaign} />
            {section === "leads" ? (
              <LeadList id={id} leads={leads} />
            ) : (
              <div class="halves top">
                <LeadCounts id={id} leads={leads} />
                <Attempts id={id} />
              </div>
            )}
          </>
        )}
      </Loaded>
    </Page>
  );
}

export const CampaignPage = ({ id }: { id: string }) =>
  useParam("edit")[0] ? <CampaignEditor id={id} /> : <Overview id={id} />;
