import { Figure } from "ui";
import { SLOW } from "ui/query";
import { type Schemas, useQuery } from "../../platform/api";
import { DAY_MS, moment } from "../../platform/format";
import { t } from "../settings/language";
import { OF_CALLS, OF_TEXT } from "./figures";
import type { Selection } from "./tickets";

const QUARTER_MS = 900_000;

/** Returns as many days before a period. If that is still running, they end at the same time of day. */
function periodBefore({ from, to }: Selection) {
  const days = Math.round((to - from) / DAY_MS);
  const earlier = (time: number) => new Date(time).setDate(new Date(time).getDate() - days);
  const end = Math.min(to, Math.ceil(Date.now() / QUARTER_MS) * QUARTER_MS);
  return end > from ? { from: earlier(from), to: earlier(end) } : undefined;
}

export function Totals(props: { figures: Schemas["Figures"]; selection: Selection }) {
  const { figures, selection } = props;
  const period = periodBefore(selection);
  const params = period && ({ ...selection, ...period, group: "day" } as const);
  const previous = useQuery("GET /v1/report", params ?? null, 30 * SLOW).data?.total;
  const headlines = figures.text ? OF_TEXT : OF_CALLS;
  return (
    <>
      <dl class={`card figures report-totals ${figures.text ? "five-columns" : "two-rows"}`}>
        {headlines.map(({ name, value, note }) => (
          <Figure key={name} name={name} value={value(figures)}>
            {[note?.(figures)].flat().map((line, index) => line && <span key={index}>{line}</span>)}
            <span>{previous && t("Previous period: {0}", value(previous) ?? "–")}</span>
          </Figure>
        ))}
      </dl>
      <details class="folded report-definitions">
        <summary>{t("What these figures mean")}</summary>
        <dl>
          {headlines.map(({ name, definition }) => (
            <div key={name}>
              <dt>{name}</dt>
              <dd>{definition}</dd>
            </div>
          ))}
          {period && (
            <div>
              <dt>{t("Previous period")}</dt>
              <dd>{`${moment(period.from)} – ${moment(period.to)}`}</dd>
            </div>
          )}
        </dl>
      </details>
    </>
  );
}
