import { Card, type Columns, Table } from "ui";
import type { Schemas } from "../../platform/api";
import { percent } from "../../platform/format";
import { t } from "../../platform/language";
import { countedName, nameOfResult, type Selection, TicketCount } from "./tickets";

/** Returns the count of each result. All but the last add up to the offered tickets. */
const countsOf = (figures: Schemas["Figures"]) => ({
  answered: figures.answered,
  waiting: figures.text?.waiting,
  no_reply: figures.text?.no_reply,
  abandoned: figures.abandoned,
  callback: figures.callbacks,
  timeout: figures.timed_out,
  full: figures.full,
  left: figures.left,
  redirected: figures.redirected,
  error: figures.errors,
  lost: figures.lost,
  closed: figures.closed,
});
type Result = keyof ReturnType<typeof countsOf>;

export function Results(props: { figures: Schemas["Figures"]; selection: Selection }) {
  const { figures, selection } = props;
  const counts = countsOf(figures);
  const countOf = (result: Result) => counts[result] ?? 0;
  const results = (Object.keys(counts) as Result[]).filter(countOf);
  const columns: Columns<Result> = {
    [t("Result")]: nameOfResult,
    [`#${countedName(selection)}`]: (result) => (
      <TicketCount count={countOf(result)} selection={{ ...selection, result }} />
    ),
    [`#${t("Share of offered")}`]: (result) =>
      result === "closed" ? undefined : percent(countOf(result) / figures.offered, 1),
  };
  return results.length ? (
    <Card title={t("Results")}>
      <Table label={t("Results")} rows={results} id={String} columns={columns} />
    </Card>
  ) : null;
}
