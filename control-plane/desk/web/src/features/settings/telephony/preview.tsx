// The coming days and holidays of the opening hours that are being edited.
import { useEffect, useState } from "preact/hooks";
import { Badge, Card } from "ui";
import { type Reply, request, type Schemas } from "../../../platform/api";
import { DAY_MS, formatTime } from "../../../platform/format";
import { convert, type Draft, textOf } from "../editor/draft";
import { asText } from "../form/shape";
import { t } from "../language";

const PREVIEW_DELAY_MS = 300;

export const stateOf = (isOpen: boolean) =>
  isOpen
    ? ({ tone: "ok", word: t("Open now") } as const)
    : ({ tone: "idle", word: t("Closed now") } as const);

const dateName = (date: string, options: Intl.DateTimeFormatOptions) =>
  formatTime(Date.parse(date), { day: "numeric", month: "short", timeZone: "UTC", ...options });

function describeHours(periods: Schemas["OpenPeriod"][], timeZone: string) {
  if (periods.some(({ from, until }) => until - from >= DAY_MS)) return t("All day");
  const clock = (time: number) => formatTime(time, { timeStyle: "short", timeZone });
  return periods.map(({ from, until }) => `${clock(from)} – ${clock(until)}`).join("\n");
}

export function Preview({ draft }: { draft: Draft }) {
  const [shown, setShown] = useState<
    (Reply<"POST /v1/calendar-previews"> & { zone: string }) | null
  >();
  useEffect(() => {
    let isCurrent = true;
    const preview = async () => {
      const { text, values } = await convert(await textOf(draft));
      return {
        ...(await request("POST /v1/calendar-previews", {}, { text })),
        zone: asText(values.time_zone) || "UTC",
      };
    };
    const show = (found?: typeof shown) => isCurrent && setShown(found);
    const timer = setTimeout(() => preview().then(show, () => show(null)), PREVIEW_DELAY_MS);
    return () => {
      isCurrent = false;
      clearTimeout(timer);
    };
  }, [draft]);
  return (
    <>
      <Card title={t("Coming days")} tools={shown && <Badge {...stateOf(shown.is_open)} />}>
        {shown === null && (
          <p class="padded muted">{t("The preview appears when the hours are complete.")}</p>
        )}
        <ul class="results">
          {shown?.days.map(({ date, periods, holiday }) => (
            <li key={date} class="row">
              <span class="grow">
                {dateName(date, { weekday: "short" })}
                {holiday && <bdi class="secondary"> · {holiday}</bdi>}
              </span>
              <span class={periods.length > 0 ? "lines num" : "muted"}>
                {describeHours(periods, shown.zone) || t("Closed")}
              </span>
            </li>
          ))}
        </ul>
      </Card>
      {Boolean(shown?.holidays.length) && (
        <Card title={t("Holidays")}>
          <ul class="results">
            {shown?.holidays.map(({ index, name, first, last }) => (
              <li key={index} class="row wrap">
                <bdi class="grow">{name}</bdi>
                {[...new Set([first, last])]
                  .map((date) => dateName(date, { year: "numeric" }))
                  .join(" – ")}
              </li>
            ))}
          </ul>
        </Card>
      )}
    </>
  );
}
