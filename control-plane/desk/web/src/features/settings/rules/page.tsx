import { useEffect, useState } from "preact/hooks";
import { Badge, Button, Callout, type Columns, Status } from "ui";
import { useParam } from "ui/router";
import { useQuery } from "../../../platform/api";
import { moment } from "../../../platform/format";
import { serverText, useServerText } from "../../../platform/language/server";
import { displayName } from "../../../platform/names";
import { Collection, editHref, type Row, type Starter } from "../collection";
import { FlowDiagram } from "../diagram/flow";
import { isRule, useFlows, useStarters } from "../documents";
import { convert } from "../editor/draft";
import type { Values } from "../form/shape";
import { useFirstQueue } from "../form/sources";
import { t } from "../language";
import { RuleForm } from "./form";
import { readSteps } from "./steps";
import { useRuleSummary } from "./summary";

/** Returns the values of documents by their text. Only the server reads TOML. */
function useValues(texts: string[]) {
  const [known, setKnown] = useState<Record<string, Values>>({});
  useEffect(() => {
    for (const text of texts.filter((it) => !Object.hasOwn(known, it)))
      convert(text).then(
        ({ values }) => setKnown((all) => ({ ...all, [text]: values })),
        // Its row has no summary, and its editor shows the reason.
        () => {},
      );
  }, [texts.join()]);
  return known;
}

function useRuleStarters(): Starter[] | undefined {
  const presets = useStarters("flow")?.filter(({ preset = "" }) => isRule({ text: preset }));
  const queue = useFirstQueue();
  const starter = (id: string, title: string, values: Values, change: Values): Starter => ({
    ...{ id, kind: "flow", name: "", title },
    initial: { on: "conversation.created", ...values, steps: { start: { change } } },
  });
  return (
    presets && [
      starter("blank", t("Empty rule"), {}, {}),
      starter("subject", t("Route by subject"), { subject: [t("invoice")] }, { queue }),
      ...presets,
    ]
  );
}

/** As desk runs them: by name, and then by id. */
const orderOf = ({ name }: Row) => `${displayName("flow", name)}\0${name}`;

export function Rules() {
  useServerText();
  const { query, rowsOf } = useFlows();
  const rulesOf: typeof rowsOf = (data) =>
    rowsOf(data)
      .filter(isRule)
      .sort((left, right) => (orderOf(left) < orderOf(right) ? -1 : 1));
  const failures = useQuery("GET /v1/rule-failures", {}).data?.items ?? [];
  const known = useValues(query.data ? rulesOf(query.data).map(({ text }) => text) : []);
  const summary = useRuleSummary();
  const [view, setView] = useParam("view");
  const part =
    (describe: (values: Values) => string) =>
    ({ text }: Row) => {
      const words = known[text] && describe(known[text]);
      return words ? <p class="long rule-part">{words}</p> : undefined;
    };
  const columns: Columns<Row & { hasDraft: boolean }> = {
    [t("Status")]: ({ name, text, hasDraft }) => {
      if (hasDraft) return <Badge tone="warn" word={t("Draft")} />;
      if (known[text]?.is_paused) return <Status tone="idle" word={t("Paused")} />;
      if (failures.some(({ id }) => id === name))
        return <Status tone="danger" word={t("Failed|error")} />;
      return known[text] && <Status tone="ok" word={t("Active")} />;
    },
    [t("When")]: part(summary.event),
    [t("If")]: part(summary.conditions),
    [t("Then")]: part(summary.effects),
  };
  const notice = (
    <>
      <p class="secondary">
        {t("Rules run in the order of their names, and start no other rules.")}
      </p>
      {failures.map(({ id, count, at, error }) => (
        <Callout key={id} tone="danger">
          <a class="medium" href={location.pathname + editHref("flow", id)}>
            {displayName("flow", id)}
          </a>{" "}
          {t("Failures: {0}. The last was at {1}: {2}", count, moment(at), serverText(error))}
        </Callout>
      ))}
    </>
  );
  const isPlain = (values: Values) => Boolean(readSteps(values.steps));
  return (
    <Collection
      {...{ query, columns, notice }}
      rowsOf={rulesOf}
      isOrdered
      title={t("Rules")}
      kinds={["flow"]}
      icon="bolt"
      empty={[
        t("There are no rules"),
        t("A rule routes, labels or resolves conversations by itself."),
      ]}
      starters={useRuleStarters()}
      editor={() => ({
        ...{ Body: RuleForm, Diagram: FlowDiagram, hidesDrafts: true },
        fitsBody: (values) => !view && isPlain(values),
        tools: ({ values, isText }) =>
          !view &&
          !isText &&
          isPlain(values) && (
            <Button icon="route" onClick={() => setView("diagram")}>
              {t("Add more steps")}
            </Button>
          ),
      })}
    />
  );
}
