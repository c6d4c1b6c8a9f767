// The imported questions: their totals, and those whose answer has changed or is wrong.
import { useState } from "preact/hooks";
import { Button, Card, type Columns, dialog, Empty, Segmented, Table } from "ui";
import { request, type Schemas } from "../../../platform/api";
import { DangerButton } from "../../../platform/form";
import { count, percent } from "../../../platform/format";
import { ImportDialog } from "../../../platform/import/dialog";
import { type Message, t } from "../language";
import { describeReply, type Overview } from "./names";
import { useResults } from "./runs";
import { useTitles } from "./titles";

type Totals = Schemas["BotTotals"];
type Result = Schemas["BotQuestionResult"];

/** Each with its part and its whole. */
const FIGURES: [Message, keyof Totals, keyof Totals][] = [
  ["Right article sent or offered", "found", "questions"],
  ["Answered directly", "answered", "questions"],
  ["Of those right", "right", "answered"],
  ["Off-topic questions answered", "off_topic_answered", "off_topic"],
  ["Answered although their article was hidden", "gaps_answered", "gaps"],
];

export function TotalsTable({ has_drafts, published, draft }: Schemas["BotSummary"]) {
  type Row = (typeof FIGURES)[number];
  const cell =
    (totals: Totals) =>
    ([, part, whole]: Row) =>
      totals[whole] ? `${percent(totals[part] / totals[whole], 1)} (${count(totals[part])})` : null;
  const columns: Columns<Row> = {
    [t("Questions")]: ([name]) => t(name),
    [`#${t("Published")}`]: cell(published),
    ...(has_drafts && { [`#${t("Draft")}`]: cell(draft) }),
  };
  const rows = FIGURES.filter(([, , whole]) => published[whole] + draft[whole] > 0);
  return <Table label={t("Totals")} rows={rows} id={([name]) => name} columns={columns} />;
}

const hasChanged = ({ published, draft }: Result) =>
  JSON.stringify(published.reply) !== JSON.stringify(draft.reply);

function isMissed({ expected, draft: { reply } }: Result) {
  const sent = reply.kind === "answer" ? reply.article : reply.kind === "flow" ? reply.name : null;
  return sent !== expected && !(reply.kind === "offer" && reply.names.includes(expected ?? ""));
}

function ResultTable({ results, hasDrafts }: { results: Result[]; hasDrafts: boolean }) {
  const [filter, setFilter] = useState("changed");
  const titleOf = useTitles();
  const shown = hasDrafts ? filter : "missed";
  const columns: Columns<Result> = {
    [t("Question")]: ({ question }) => <bdi title={question}>{question}</bdi>,
    [t("Expected")]: ({ expected }) => (expected ? titleOf(expected) : t("No answer")),
    [t("Published")]: ({ published }) => describeReply(published.reply, titleOf),
    ...(hasDrafts && { [t("Draft")]: ({ draft }: Result) => describeReply(draft.reply, titleOf) }),
  };
  const tools = hasDrafts && (
    <Segmented
      label={t("Questions")}
      options={{ changed: t("Changed"), missed: t("Wrong or missed") }}
      value={filter}
      onChange={setFilter}
    />
  );
  return (
    <Card title={hasDrafts ? t("Answers") : t("Wrong or missed")} tools={tools}>
      <Table
        label={t("Answers")}
        rows={results.filter(shown === "changed" ? hasChanged : isMissed)}
        id={({ line }) => line}
        columns={columns}
        pageSize={20}
        empty={<Empty icon="check" title={t("None")} />}
      />
    </Card>
  );
}

const QuestionImport = () => (
  <ImportDialog
    title={t("Import questions")}
    hint={t(
      "Each row has a question, and the article that should answer it. Leave that empty if the question is off-topic. The file replaces the earlier one.",
    )}
    previewOperation="POST /v1/bot/question-import-previews"
    fieldNames={{ question: t("Question"), article: t("Article"), language: t("Language") }}
    required={[["question"], ["article"]]}
    onImport={async (query, file) => {
      const result = await request("POST /v1/bot/question-imports", query, file);
      return { ...result, summary: t("Imported questions: {0}", count(result.created)) };
    }}
  />
);

export function QuestionCards({ overview }: { overview: Overview }) {
  const { questions = [], summary } = useResults(overview) ?? {};
  const tools = (
    <>
      {overview.questions > 0 && (
        <DangerButton
          title={t("Delete")}
          warning={t("This deletes the imported questions.")}
          run={() => request("DELETE /v1/bot/questions", {})}
        />
      )}
      <Button icon="save" onClick={() => dialog.set(<QuestionImport />)}>
        {t("Import questions")}
      </Button>
    </>
  );
  const hasResults = summary && questions.length > 0 && overview.questions > 0;
  return (
    <>
      <Card title={t("Imported questions: {0}", count(overview.questions))} tools={tools}>
        {hasResults ? (
          <TotalsTable {...summary} />
        ) : (
          <p class="padded secondary">
            {t("Each run asks these questions, and shows how many of them get the right article.")}
          </p>
        )}
      </Card>
      {hasResults && <ResultTable results={questions} hasDrafts={summary.has_drafts} />}
    </>
  );
}
