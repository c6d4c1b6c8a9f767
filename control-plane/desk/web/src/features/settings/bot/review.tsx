// The drafts with their differences, the verdict of the tests, publishing and its history.

import { useEffect, useState } from "preact/hooks";
import { Badge, Button, Callout, Card, type Columns, Dialog, dialog, Empty, Table } from "ui";
import { useAction } from "ui/query";
import { can, request, type Schemas, useQuery, useUserNames } from "../../../platform/api";
import { Check, DangerButton, Form, FormDialog } from "../../../platform/form";
import { languageName, moment, recently } from "../../../platform/format";
import { serverText, useServerText } from "../../../platform/language/server";
import { displayNames } from "../../../platform/names";
import { Failure, Loaded } from "../../../platform/page";
import { ArticleDialog } from "../../knowledge/editor";
import { Difference } from "../editor/history";
import { t } from "../language";
import { flowHref, type Overview } from "./names";
import { TotalsTable } from "./questions";
import { currentSummary, isRunning, Progress, startRun, useOverview, useResults } from "./runs";

type Draft = Schemas["BotDraft"];
type Publication = Schemas["BotPublication"];

function useAuthorNames() {
  const nameOf = useUserNames();
  return (author: string) => (author === "command" ? t("Command line") : nameOf(author));
}

function DraftView({ draft }: { draft: Draft }) {
  const { object, text, published_text, article, is_deleted, is_outdated } = draft;
  const [kind, name = "", language] = object.split("/");
  const title =
    article && language
      ? `${article.title} · ${languageName(language)}`
      : (displayNames.value[object] ?? object);
  const author = useAuthorNames()(draft.author);
  const mayChange = kind === "article" || can("admin");
  const edit = article ? (
    <Button onClick={() => dialog.set(<ArticleDialog draft={draft} />)}>{t("Edit")}</Button>
  ) : (
    <a class="button" href={kind === "flow" ? flowHref(name) : "/settings/bot"}>
      {t("Edit")}
    </a>
  );
  return (
    <li class="stack tight">
      <div class="row wrap">
        <b>{title}</b>
        {is_deleted && <Badge tone="danger" word={t("Deleted")} />}
        <span class="small muted grow">{`${author}, ${recently(draft.updated_at)}`}</span>
        {mayChange && !is_deleted && edit}
        {mayChange && (
          <DangerButton
            title={t("Discard")}
            warning={t("This deletes the draft of {0}.", title)}
            run={() => request("DELETE /v1/bot/drafts", { object })}
          />
        )}
      </div>
      {is_outdated && (
        <Callout tone="warn">
          {t("Somebody has published a change since this draft. Save it again, or discard it.")}
        </Callout>
      )}
      {mayChange ? (
        <Difference before={published_text ?? ""} after={text ?? ""} />
      ) : (
        <p class="secondary">{t("Only an administrator can see and publish this.")}</p>
      )}
    </li>
  );
}

function Verdict({ overview }: { overview: Overview }) {
  useServerText();
  const summary = currentSummary(overview);
  const tests = useResults(overview)?.tests ?? [];
  const broken = tests.filter(({ published, draft }) => draft.failure && !published.failure);
  if (overview.tests + overview.questions === 0)
    return <Callout tone="warn">{t("There are no tests")}</Callout>;
  if (!summary)
    return overview.run?.error && overview.run.version === overview.version ? (
      <Callout tone="danger">
        {t("The last run has failed: {0}", serverText(overview.run.error))}
      </Callout>
    ) : (
      <Progress {...overview} />
    );
  const names = broken.map(({ name }) => name).join(", ");
  return (
    <>
      {summary.regressions.length === 0 ? (
        <Callout tone="ok" icon="check">
          {t(
            "The drafts break nothing. Tests passed: {0} of {1}.",
            summary.draft.tests_passed,
            summary.tests,
          )}
        </Callout>
      ) : (
        <Callout tone="danger">
          {names
            ? t("The drafts break these tests: {0}", names)
            : t("The drafts answer the imported questions worse.")}
        </Callout>
      )}
      <TotalsTable {...summary} />
    </>
  );
}

function Review({ overview, drafts }: { overview: Overview; drafts: Draft[] }) {
  const [isPublished, setPublished] = useState(false);
  const action = useAction();
  const summary = currentSummary(overview);
  const hasTests = overview.tests + overview.questions > 0;
  const isUnderWay = isRunning(overview) && overview.run?.version === overview.version;
  useEffect(() => {
    if (overview.drafts && hasTests && !summary && !isUnderWay) action.run(startRun);
  }, [overview.version]);
  if (isPublished) return <Empty icon="check" tone="ok" title={t("Published.")} />;
  if (drafts.length === 0) return <Empty icon="check" title={t("There are no drafts")} />;
  const needsForce = hasTests && summary?.regressions.length !== 0;
  const publish = (force: boolean) =>
    request("POST /v1/bot/publications", {}, { version: overview.version, force });
  return (
    <Form
      submit={t("Publish")}
      onSubmit={({ has }) => publish(has("force")).then(() => setPublished(true))}
    >
      <ol class="stack">
        {drafts.map((draft) => (
          <DraftView key={draft.object} draft={draft} />
        ))}
      </ol>
      <Failure error={action.error} />
      <Verdict overview={overview} />
      {needsForce && <Check name="force" label={t("Publish although the tests have not passed")} />}
    </Form>
  );
}

export function ReviewDialog() {
  const overview = useOverview().data;
  const drafts = useQuery("GET /v1/bot/drafts", {});
  useEffect(() => void drafts.refresh(), [overview?.version]);
  return (
    <Dialog title={t("Review the changes")}>
      <div class="bot-dialog">
        <Loaded query={drafts}>
          {({ items }) => overview && <Review overview={overview} drafts={items} />}
        </Loaded>
      </div>
    </Dialog>
  );
}

const RollbackDialog = ({ id, objects }: Publication) => (
  <FormDialog
    title={t("Roll back")}
    submit={t("Roll back")}
    isDangerous
    onSubmit={({ has }) => request("POST /v1/bot/rollbacks", {}, { id, force: has("force") })}
  >
    <p>{t("These changes become drafts again: {0}", objects.join(", "))}</p>
    <Check name="force" label={t("Also undo what was changed in them afterwards")} />
  </FormDialog>
);

export function PublicationsCard() {
  const query = useQuery("GET /v1/bot/publications", {});
  const nameOf = useAuthorNames();
  const last = query.data?.items.find(({ rolled_back_at }) => !rolled_back_at);
  const columns: Columns<Publication> = {
    [t("Time")]: ({ created_at }) => moment(created_at),
    [t("Changed by")]: ({ author }) => nameOf(author),
    [t("Changes")]: ({ objects, is_forced }) => (
      <span class="row">
        {is_forced && <Badge tone="warn" word={t("Forced")} />}
        <span class="truncate">{objects.join(", ")}</span>
      </span>
    ),
    [`#${t("Action")}`]: (it) =>
      it === last ? (
        <Button kind="link" onClick={() => dialog.set(<RollbackDialog {...it} />)}>
          {t("Roll back")}
        </Button>
      ) : (
        it.rolled_back_at && t("Rolled back")
      ),
  };
  return (
    <Card title={t("Publications")}>
      <Loaded query={query}>
        {({ items }) => (
          <Table
            label={t("Publications")}
            rows={items}
            columns={columns}
            empty={<Empty icon="undo" title={t("No draft has been published yet")} />}
          />
        )}
      </Loaded>
    </Card>
  );
}
