// What became of each incoming call, and of each wait or conversation.
import { Card, type Columns, Table } from "ui";
import type { Schemas } from "../../platform/api";
import { percent } from "../../platform/format";
import { t } from "../settings/language";
import { countAbandoned } from "./figures";
import { nameOfResult } from "./result-names";
import { isText, type Selection, TicketCount } from "./tickets";

interface Props {
  figures: Schemas["Figures"];
  selection: Selection;
}

const TOTAL = "total";
const CALL_RESULTS: (keyof Schemas["CallCounts"])[] = [
  "answered",
  "abandoned",
  "short_abandoned",
  "callback",
  "timeout",
  "full",
  "left",
  "voicemail",
  "forwarded",
  "closed",
  "menu",
  "bot",
  "screened",
  "failed",
  "lost",
  TOTAL,
];

const nameOfRow = (result: string) => (result === TOTAL ? t("Total") : nameOfResult(result));

function CallResults({ figures: { calls }, selection }: Props) {
  if (!calls?.total) return null;
  const columns: Columns<keyof typeof calls> = {
    [t("Result")]: nameOfRow,
    [`#${t("Calls")}`]: (result) => (
      <TicketCount
        count={calls[result]}
        selection={{ ...selection, call_result: result === TOTAL ? "all" : result }}
      />
    ),
    [`#${t("Share of all calls")}`]: (result) => percent(calls[result] / calls.total, 1),
  };
  const rows = CALL_RESULTS.filter((result) => calls[result]);
  return (
    <Card
      class="report-results"
      title={t("Incoming calls")}
      footer={t("Each call is in one row. A transferred call counts where it was first answered.")}
    >
      <Table label={t("Incoming calls")} rows={rows} id={String} columns={columns} />
    </Card>
  );
}

function WaitResults({ figures, selection }: Props) {
  const counts: Record<string, number | undefined> = {
    answered: figures.answered,
    waiting: figures.text?.waiting,
    no_reply: figures.text?.no_reply,
    long_abandoned: countAbandoned(figures),
    short_abandoned: figures.short_abandoned,
    callback: figures.callbacks,
    timeout: figures.timed_out,
    full: figures.full,
    left: figures.left,
    redirected: figures.redirected,
    error: figures.errors,
    lost: figures.lost,
    [TOTAL]: figures.offered,
  };
  if (figures.offered === 0) return null;
  const hasText = isText(selection);
  const title = hasText ? t("Results") : t("Waits in a queue");
  // The other waits with such a result belong to calls that an agent had answered before.
  const ofCalls: Record<string, number | undefined> = {
    answered: figures.calls?.answered,
    long_abandoned: figures.calls?.abandoned,
    short_abandoned: figures.calls?.short_abandoned,
  };
  const afterTransfer = (result: string) =>
    (counts[result] ?? 0) - (ofCalls[result] ?? counts[result] ?? 0) || undefined;
  const columns: Columns<string> = {
    [t("Result")]: nameOfRow,
    [`#${hasText ? t("Conversations") : t("Waits")}`]: (result) =>
      result === TOTAL ? (
        figures.offered
      ) : (
        <TicketCount count={counts[result] ?? 0} selection={{ ...selection, result }} />
      ),
    ...(Object.keys(ofCalls).some(afterTransfer) && {
      [`#${t("Of these, after a transfer")}`]: afterTransfer,
    }),
  };
  const rows = Object.keys(counts).filter((result) => counts[result]);
  const footer = t(
    "A caller who is transferred to a queue waits again, but not after a warm transfer. The service level and the abandon rate count waits.",
  );
  return (
    <Card class="report-results" title={title} footer={!hasText && footer}>
      <Table label={title} rows={rows} id={String} columns={columns} />
    </Card>
  );
}

export const Results = (props: Props) =>
  props.figures.offered > 0 || props.figures.calls?.total ? (
    <div class="halves top">
      <CallResults {...props} />
      <WaitResults {...props} />
    </div>
  ) : null;
