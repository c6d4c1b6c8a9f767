// The state of the last run, and the table of its tests.

import { Fragment } from "preact";
import { Button, Card, Dialog, dialog, Empty, Icon, Meter, Scroll, Status } from "ui";
import { LIVE, ONCE, useAction } from "ui/query";
import { request, type Schemas, useQuery } from "../../../platform/api";
import { count, recently } from "../../../platform/format";
import { serverText, useServerText } from "../../../platform/language/server";
import { Failure } from "../../../platform/page";
import { t } from "../language";
import { describeTurn, expectationsOf, type Overview, stepsOf, testsHref } from "./names";
import { USUAL_DOCUMENT } from "./saving";
import { useTitles } from "./titles";
import { TurnView } from "./transcript";

type Result = Schemas["BotTestResult"];

export const useOverview = () => useQuery("GET /v1/bot", {}, LIVE);
export const startRun = () => request("POST /v1/bot/runs", {});
export const isRunning = ({ run }: Overview) => Boolean(run && !run.ended_at);
/** Returns the summary of the last run, unless something has changed since. */
export const currentSummary = ({ run, version }: Overview) =>
  run?.version === version ? run.summary : null;
export const useResults = ({ run }: Overview) =>
  useQuery("GET /v1/bot/runs/{id}", run?.summary ? { id: run.id } : null, ONCE).data;

export function Progress({ run }: Overview) {
  const { done = 0, total = 0 } = run ?? {};
  return (
    <span class="row small secondary" role="status">
      <Meter share={done / (total || 1)} />
      {total ? t("{0} of {1} have run", count(done), count(total)) : t("Starting the tests…")}
    </span>
  );
}

export function RunButton({ overview }: { overview: Overview }) {
  const action = useAction();
  const isEmpty = overview.tests + overview.questions === 0;
  if (isRunning(overview)) return <Progress {...overview} />;
  return (
    <>
      <Failure error={action.error} />
      <Button icon="play" disabled={isEmpty || action.isBusy} onClick={() => action.run(startRun)}>
        {t("Run tests")}
      </Button>
    </>
  );
}

function Comparison({ result, hasDrafts }: { result: Result; hasDrafts: boolean }) {
  const versions = { [t("Published")]: result.published };
  if (hasDrafts) versions[t("Draft")] = result.draft;
  return (
    <Dialog title={result.name}>
      <div class="halves top padded bot-dialog">
        {Object.entries(versions).map(([name, { failure, turns }]) => (
          <Card key={name} title={name} tools={<Verdict failure={failure} />}>
            <div class="bubbles">
              {turns.map((steps, index) => (
                <TurnView key={index} say={result.turns[index]?.say} steps={steps} />
              ))}
            </div>
          </Card>
        ))}
      </div>
    </Dialog>
  );
}

const Verdict = ({ failure }: { failure: string | null }) =>
  failure ? <Status tone="danger" word={t("Failed")} /> : <Status tone="ok" word={t("Passed")} />;

function describeFailure({ published, draft }: Result, titleOf: (id: string) => string) {
  const steps = draft.turns.at(-1) ?? [];
  const said = stepsOf(steps, "say")[0]?.text.slice(0, 80);
  const phrases = describeTurn(expectationsOf(steps), titleOf);
  const actual = phrases.join(" · ") || t("Says “{0}”", said ?? "");
  return published.failure
    ? t("The bot instead: {0}", actual)
    : t("The draft instead: {0}", actual);
}

function ResultRows({ result, hasDrafts }: { result: Result; hasDrafts: boolean }) {
  const { document, name, turns, draft } = result;
  const titleOf = useTitles();
  const turn = (draft.failure ? turns[draft.turns.length - 1] : turns.at(-1)) ?? turns[0];
  const icon = turn?.hands_over ? "user" : turn?.answers || turn?.offers.length ? "book" : "route";
  const kind = draft.failure ? "failed" : undefined;
  return (
    <>
      <tr class={kind}>
        <td title={name}>
          <a class="plain" href={testsHref(document)}>
            <bdi>“{turns[0]?.say}”</bdi>
          </a>
        </td>
        <td>
          <span class="row secondary">
            <Icon name={icon} kind="small muted" />
            <bdi class="truncate">{describeTurn(turn ?? {}, titleOf).join(" · ")}</bdi>
          </span>
        </td>
        <td>
          <Verdict failure={draft.failure} />
        </td>
      </tr>
      {draft.failure && (
        <tr class="failed cause">
          <td colSpan={3}>
            <div class="row small">
              <bdi class="secondary truncate">{describeFailure(result, titleOf)}</bdi>
              <Button
                kind="link push"
                onClick={() => dialog.set(<Comparison {...{ result, hasDrafts }} />)}
              >
                {hasDrafts ? t("Compare the answers") : t("Show the answers")}
              </Button>
            </div>
          </td>
        </tr>
      )}
    </>
  );
}

/** Shows the failures first. With `limit`, it links to the others. */
export function TestsCard({ overview, limit }: { overview: Overview; limit?: number }) {
  useServerText();
  const { run } = overview;
  const summary = run?.summary;
  const failsFirst = (it: Result) => (it.draft.failure ? 0 : 1);
  const all = useResults(overview)?.tests.toSorted((a, b) => failsFirst(a) - failsFirst(b)) ?? [];
  const passed = summary?.draft.tests_passed ?? 0;
  const note =
    summary && t("{0} of {1} passed at {2}", passed, summary.tests, recently(run.ended_at ?? 0));
  const tools = (
    <>
      <a class="link" href={limit ? "/bot/tests" : testsHref(USUAL_DOCUMENT)}>
        {limit ? t("View all") : t("Edit the tests")}
      </a>
      <RunButton overview={overview} />
    </>
  );
  const isOld = summary && !currentSummary(overview);
  const footer = run?.error
    ? t("The last run has failed: {0}", serverText(run.error))
    : t(
        isOld
          ? "Something has changed since this run."
          : "The tests run before drafts are published.",
      );
  return (
    <Card title={t("Regression tests")} class="bot-results" {...{ note, tools, footer }}>
      {all.length === 0 ? (
        <Empty
          icon="check"
          title={overview.tests ? t("The tests have not run yet") : t("There are no tests")}
        >
          {!overview.tests && <p>{t("Save a test conversation, and the bot must repeat it.")}</p>}
        </Empty>
      ) : (
        <Scroll label={t("Regression tests")}>
          <table aria-label={t("Regression tests")}>
            <thead>
              <tr>
                <th scope="col">{t("The customer writes")}</th>
                <th scope="col">{t("Expected")}</th>
                <th scope="col">{t("Result")}</th>
              </tr>
            </thead>
            <tbody>
              {all.slice(0, limit).map((result) => (
                <Fragment key={result.document + result.name}>
                  <ResultRows result={result} hasDrafts={Boolean(summary?.has_drafts)} />
                </Fragment>
              ))}
            </tbody>
          </table>
        </Scroll>
      )}
    </Card>
  );
}
