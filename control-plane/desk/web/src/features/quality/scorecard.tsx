// The checks of one call or conversation, and the supervisors' comments on it.
import { useState } from "preact/hooks";
import { Badge, Button, Callout, dialog, Properties, Status } from "ui";
import { useAction } from "ui/query";
import { can, request, type Schemas, useQuery, useUserNames } from "../../platform/api";
import { Field, Form, FormDialog } from "../../platform/form";
import { duration, moment } from "../../platform/format";
import { t } from "../../platform/language";
import { Failure } from "../../platform/page";
import { phraseName } from "../knowledge/assist";
import { kindName, toneOf } from "./score";

type Check = Schemas["Check"];
type Sheet = Schemas["EvaluationWithChecks"];

/** An agent reads only their own. */
export function useEvaluation(id: string) {
  const operation = can("supervise") ? "GET /v1/evaluations/{id}" : "GET /v1/me/evaluations/{id}";
  return useQuery(operation, can("supervise") || can("conversations") ? { id } : null);
}

export const ScoreBadge = ({ score }: { score: number | null }) =>
  score === null ? null : <Badge tone={toneOf(score)} word={`\u2066${score} / 100\u2069`} />;

function Result({ check }: { check: Check }) {
  const isPassed = check.overruling?.is_passed ?? check.is_passed;
  if (isPassed !== null)
    return isPassed ? (
      <Status tone="ok" word={t("Passed")} />
    ) : (
      <Status tone="danger" word={t("Failed")} />
    );
  return <Status tone="idle" word={check.is_pending ? t("Waiting") : t("No evidence")} />;
}

function Evidence({ check }: { check: Check }) {
  const nameOf = useUserNames();
  const { kind, value, limit, evidence, expected, overruling } = check;
  const show = (amount: number) =>
    ["silence", "response_time"].includes(kind) ? duration(amount) : amount;
  return (
    <div class="stack tight">
      {value !== null && limit !== null && (
        <p class="secondary">
          {kind === "forbidden"
            ? t("Times used: {0}", value)
            : t("{0}, and the limit is {1}", show(value), show(limit))}
        </p>
      )}
      {expected.length > 0 && (
        <p class="secondary">{t("Expected one of: {0}", expected.join(" · "))}</p>
      )}
      {evidence.map((quote) => (
        <blockquote key={quote} class="translation" dir="auto">
          {quote}
        </blockquote>
      ))}
      {overruling && (
        <p class="secondary">
          {t("Overruled by {0}: {1}", nameOf(overruling.by), overruling.reason)}
        </p>
      )}
    </div>
  );
}

function Overrule({ id, check }: { id: string; check: Check }) {
  const { kind, name, overruling, is_passed } = check;
  const action = useAction();
  const send = (is_passed: boolean | null, reason: string) =>
    request("POST /v1/evaluations/{id}/overruling", { id }, { kind, name, is_passed, reason });
  const ask = (isPassed: boolean, title: string) => (
    <Button
      onClick={() =>
        dialog.set(
          <FormDialog
            title={title}
            submit={title}
            onSubmit={({ text }) => send(isPassed, text("reason"))}
          >
            <Field label={t("Reason")} name="reason" required />
          </FormDialog>,
        )
      }
    >
      {title}
    </Button>
  );
  return (
    <span class="row wrap push">
      <Failure error={action.error} />
      {overruling && <Button onClick={() => action.run(() => send(null, ""))}>{t("Undo")}</Button>}
      {!overruling && is_passed !== true && ask(true, t("Mark as passed"))}
      {!overruling && is_passed !== false && ask(false, t("Mark as failed"))}
    </span>
  );
}

function CheckView({ id, check }: { id: string; check: Check }) {
  const { kind, name, weight } = check;
  return (
    <li class="stack tight">
      <div class="row">
        <p class="grow">
          <b dir="auto">{kind === "question" ? name : name ? phraseName(name) : kindName(kind)}</b>{" "}
          {kind === "question" && <span class="tag">{t("Model-scored")}</span>}
        </p>
        <Result check={check} />
      </div>
      <Evidence check={check} />
      <div class="row wrap">
        <span class="small muted">{`${t("Weight")}: ${weight}`}</span>
        {can("supervise") && <Overrule id={id} check={check} />}
      </div>
    </li>
  );
}

function Comments({ id, comments }: { id: string; comments: Sheet["comments"] }) {
  const nameOf = useUserNames();
  const [text, setText] = useState("");
  const send = async () => {
    await request("POST /v1/evaluations/{id}/comments", { id }, { text });
    setText("");
  };
  return (
    <>
      {comments.length > 0 && (
        <ol class="checks" aria-label={t("Comments")}>
          {comments.map(({ author, at, text }) => (
            <li key={at}>
              <p class="row">
                <b>
                  <bdi>{nameOf(author)}</bdi>
                </b>
                <time class="small muted">{moment(at)}</time>
              </p>
              <p class="lines">{text}</p>
            </li>
          ))}
        </ol>
      )}
      {can("supervise") && (
        <Form submit={t("Add the comment")} onSubmit={send}>
          <label class="field">
            <span>{t("Comment for the agent")}</span>
            <textarea
              class="input"
              dir="auto"
              name="comment"
              rows={3}
              maxLength={2000}
              value={text}
              onInput={({ currentTarget }) => setText(currentTarget.value)}
              required
            />
          </label>
        </Form>
      )}
    </>
  );
}

export function Scorecard({ evaluation, rule_score, checks, comments }: Sheet) {
  const { id, agent, is_partial } = evaluation;
  const nameOf = useUserNames();
  const action = useAction();
  const rescore = () => action.run(() => request("POST /v1/evaluations/{id}/scoring", { id }));
  return (
    <div class="scorecard">
      <div class="row wrap context">
        <Properties
          class="row wrap grow"
          of={{ [t("Agent")]: nameOf(agent), [t("Score by rules alone")]: rule_score }}
        />
        {can("supervise") && (
          <Button icon="undo" onClick={rescore}>
            {t("Score again")}
          </Button>
        )}
      </div>
      <Failure error={action.error} />
      {is_partial && <Callout tone="warn">{t("Incomplete transcript")}</Callout>}
      {checks.length === 0 && <p class="padded muted">{t("No transcript")}</p>}
      <ol class="checks">
        {checks.map((check) => (
          <CheckView key={check.kind + check.name} id={id} check={check} />
        ))}
      </ol>
      <Comments id={id} comments={comments} />
    </div>
  );
}
