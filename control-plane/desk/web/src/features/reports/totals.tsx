import { Figure } from "ui";
import type { Schemas } from "../../platform/api";
import { duration, percent, seconds } from "../../platform/format";
import { t } from "../../platform/language";
import { time } from "./tickets";

type Figures = Schemas["Figures"];

function CallTotals({ figures }: { figures: Figures }) {
  return (
    <dl class="card figures two-rows">
      <Figure name={t("Callers")} value={figures.callers}>
        {t("Transfers: {0}", figures.transfers)}
      </Figure>
      <Figure name={t("Offered")} value={figures.offered}>
        {t("{0} answered", figures.answered)}
      </Figure>
      <Figure name={t("Service level")} value={percent(figures.service_level)}>
        {figures.answer_time_s !== null &&
          t("{0} to answer", duration(figures.answer_time_s * 1000))}
      </Figure>
      <Figure name={t("Abandon rate")} value={percent(figures.abandon_rate)}>
        {t("{0} abandoned", figures.abandoned)}
      </Figure>
      <Figure name={t("Handle time")} value={seconds(figures.handle_time_s)}>
        {t("Repeat contacts: {0}", figures.repeat_contacts)}
      </Figure>
      <Figure name={t("Occupancy")} value={percent(figures.occupancy)} />
      <Figure name={t("Satisfaction")} value={percent(figures.csat)}>
        {t("{0} answers", figures.surveys)}
      </Figure>
      <Figure name={t("Outbound, answered")} value={figures.outbound}>
        {t("Not answered: {0}", figures.outbound_unanswered)}
      </Figure>
    </dl>
  );
}

function TextTotals({ figures, text }: { figures: Figures; text: Schemas["TextFigures"] }) {
  const times = (name: string, median: number | null, p90: number | null) => (
    <Figure name={name} value={time(median)}>
      {p90 !== null && t("90% within {0}", time(p90) ?? "")}
    </Figure>
  );
  return (
    <dl class="card figures two-rows">
      <Figure name={t("Offered")} value={figures.offered}>
        {t("{0} got a reply", figures.answered)}
      </Figure>
      <Figure name={t("Service level")} value={percent(figures.service_level)}>
        {t("{0} overdue", text.overdue)}
      </Figure>
      <Figure name={t("Abandon rate")} value={percent(figures.abandon_rate)}>
        {t("{0} abandoned", figures.abandoned)}
      </Figure>
      <Figure name={t("Resolved")} value={text.resolved}>
        {text.reopen_rate !== null && t("Reopened: {0}", percent(text.reopen_rate) ?? "")}
      </Figure>
      {times(t("Median first response"), text.first_response_median_s, text.first_response_p90_s)}
      {times(t("Median next response"), text.next_response_median_s, text.next_response_p90_s)}
      {times(t("Median resolution"), text.resolution_median_s, text.resolution_p90_s)}
      <Figure name={t("Handle time")} value={time(figures.handle_time_s)}>
        {t("Transfers: {0}", figures.transfers)}
      </Figure>
    </dl>
  );
}

export const Totals = ({ figures }: { figures: Figures }) =>
  figures.text ? (
    <TextTotals figures={figures} text={figures.text} />
  ) : (
    <CallTotals figures={figures} />
  );
