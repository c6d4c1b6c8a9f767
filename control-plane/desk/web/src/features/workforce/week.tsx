// The choice of a week, and times in the zone in which it is planned.
import { Button } from "ui";
import { useParam } from "ui/router";
import { DAY_MS, formatTime } from "../../platform/format";
import { t } from "../settings/language";

export const SLOT_MS = 1_800_000;
const toText = (time: number) => new Date(time).toISOString().slice(0, 10);

/** A date is handled as its midnight in UTC. */
export const dayName = (date: string) =>
  formatTime(Date.parse(date), {
    weekday: "short",
    day: "numeric",
    month: "short",
    timeZone: "UTC",
  });
export const dayOf = (time: number, timeZone: string) =>
  new Date(time).toLocaleDateString("sv", { timeZone });
export const clockIn = (time: number, timeZone: string) =>
  formatTime(time, { hour: "2-digit", minute: "2-digit", hourCycle: "h23", timeZone });

export function useWeek(timeZone: string) {
  const [wanted, setWeek] = useParam("week");
  const day = Date.parse(wanted) || Date.parse(dayOf(Date.now(), timeZone));
  const monday = day - ((new Date(day).getUTCDay() + 6) % 7) * DAY_MS;
  const days = Array.from({ length: 7 }, (_, index) => toText(monday + index * DAY_MS));
  const move = (weeks: number) => () => setWeek(toText(monday + weeks * 7 * DAY_MS));
  const buttons = (
    <span class="row wrap">
      <Button onClick={move(-1)}>{t("Previous|week")}</Button>
      <b>{t("Week of {0}", dayName(toText(monday)))}</b>
      <Button onClick={move(1)}>{t("Next|week")}</Button>
      <span class="muted">{timeZone}</span>
    </span>
  );
  return { week: toText(monday), days, buttons };
}
