// Compliance scores: by agent, by conversation, and the checks of one.

import { Button, Card, type Columns, Empty, Figure, Segmented, Table, url } from "ui";
import { useParam } from "ui/router";
import { type Schemas, useQuery, useUserNames } from "../../platform/api";
import { moment, PERIODS, percent, recently, startOfDay } from "../../platform/format";
import { t } from "../../platform/language";
import { ListTable, usePages } from "../../platform/list";
import { queueName } from "../../platform/names";
import { Loaded, Page } from "../../platform/page";
import { mediumName } from "../../records/conversations/names";
import { CallReviewPage } from "./call";
import { kindName, LOW, Score } from "./score";
import { ScoreBadge, Scorecard, useEvaluation } from "./scorecard";

type Evaluation = Schemas["Evaluation"];

const mean = ({ score_sum, scored }: Pick<Schemas["AgentQuality"], "score_sum" | "scored">) =>
  scored ? Math.round(score_sum / scored) : null;

const channelName = ({ channel }: Evaluation) =>
  channel === "voice" ? t("Call") : mediumName({ medium: channel, channel });

const Labels = ({ is_model_scored, is_overruled, is_partial }: Evaluation) => (
  <span class="row">
    {is_model_scored && <span class="tag">{t("Model-scored")}</span>}
    {is_overruled && <span class="tag">{t("Overruled")}</span>}
    {is_partial && <span class="tag">{t("Incomplete transcript")}</span>}
  </span>
);

function Agents({ from, onChoose }: { from: number; onChoose: (agent: string) => void }) {
  const nameOf = useUserNames();
  const columns: Columns<Schemas["AgentQuality"]> = {
    [t("Agent")]: ({ agent }) => (
      <Button kind="link" onClick={() => onChoose(agent)}>
        {nameOf(agent)}
      </Button>
    ),
    [t("Mean compliance score")]: (row) => <Score score={mean(row)} />,
    [`#${t("Conversations")}`]: (row) => row.conversations,
    [`#${t("Missing phrases")}`]: (row) => row.missing_phrases,
    [`#${t("Forbidden phrases")}`]: (row) => row.forbidden_phrases,
  };
  return (
    <Loaded query={useQuery("GET /v1/quality-report", { from })}>
      {({ items }) => {
        const sum = (key: Exclude<keyof Schemas["AgentQuality"], "agent">) =>
          items.reduce((sum, row) => sum + row[key], 0);
        const share = (count: number) => percent(count / sum("conversations"));
        return (
          items.length > 0 && (
            <>
              <dl class="card figures">
                <Figure
                  name={t("Mean compliance score")}
                  value={mean({ score_sum: sum("score_sum"), scored: sum("scored") }) ?? undefined}
                  unit=" / 100"
                />
                <Figure name={t("Conversations")} value={sum("conversations")} />
                <Figure name={t("Missing phrases")} value={share(sum("missing_phrases"))} />
                <Figure name={t("Forbidden phrases")} value={share(sum("forbidden_phrases"))} />
              </dl>
              <Card title={t("Agents")}>
                <Table
                  label={t("Agents")}
                  rows={items}
                  id={({ agent }) => agent}
                  columns={columns}
                  pageSize={10}
                />
              </Card>
            </>
          )
        );
      }}
    </Loaded>
  );
}

function Evaluations(filter: { from: number; agent: string; below?: number }) {
  const nameOf = useUserNames();
  const columns: Columns<Evaluation> = {
    [t("Conversation")]: (row) => (
      <a class="medium" href={url`/quality/${row.id}`}>
        {channelName(row)}, {recently(row.ended_at)}
      </a>
    ),
    [t("Agent")]: ({ agent }) => nameOf(agent),
    [t("Queue")]: ({ queue }) => queueName(queue) || undefined,
    [t("Compliance score")]: ({ score }) => <Score score={score} />,
    [t("Failed checks")]: ({ failed }) =>
      failed ? failed.split(",").map(kindName).join(", ") : undefined,
    [t("Details")]: (row) => <Labels {...row} />,
  };
  const empty = (
    <Empty icon="check" title={t("No conversation has been scored")}>
      <p>{t("A conversation is scored when it ends. Calls need a transcription engine.")}</p>
    </Empty>
  );
  return (
    <ListTable
      query={usePages("GET /v1/evaluations", filter)}
      label={t("Conversations")}
      columns={columns}
      empty={empty}
    />
  );
}

export function QualityPage() {
  const nameOf = useUserNames();
  const [days, setDays] = useParam("days");
  const [agent, setAgent] = useParam("agent");
  const [low, setLow] = useParam("low");
  const from = startOfDay(Date.now(), 1 - (Number(days) || 7));
  const period = (
    <span class="push">
      <Segmented label={t("Period")} options={PERIODS} value={days || "7"} onChange={setDays} />
    </span>
  );
  const tools = (
    <>
      {agent && (
        <Button icon="close" onClick={() => setAgent("")}>
          {nameOf(agent)}
        </Button>
      )}
      <Segmented
        label={t("Compliance score")}
        options={{ "": t("All"), yes: t("Below {0}", LOW) }}
        value={low}
        onChange={setLow}
      />
    </>
  );
  return (
    <Page title={t("Compliance")} tools={period}>
      <p class="secondary">
        {t("The rules check phrases and timings, not whether the agent has helped.")}
      </p>
      <Agents from={from} onChoose={setAgent} />
      <Card title={t("Conversations")} tools={tools}>
        <Evaluations from={from} agent={agent} below={low ? LOW : undefined} />
      </Card>
    </Page>
  );
}

export function EvaluationPage({ id }: { id: string }) {
  const query = useEvaluation(id);
  if (query.data?.evaluation.channel === "voice") return <CallReviewPage id={id} />;
  const tools = (
    <a class="button primary push" href={url`/conversations/${id}`}>
      {t("Open the conversation")}
    </a>
  );
  return (
    <Page title={t("Scorecard")} tools={query.data && tools}>
      <Loaded query={query}>
        {(sheet) => (
          <Card
            title={`${channelName(sheet.evaluation)}, ${moment(sheet.evaluation.ended_at)}`}
            note={queueName(sheet.evaluation.queue)}
            tools={<ScoreBadge score={sheet.evaluation.score} />}
            class="evaluation"
          >
            <Scorecard {...sheet} />
          </Card>
        )}
      </Loaded>
    </Page>
  );
}
