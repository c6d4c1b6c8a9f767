// Times and opening hours, in the visitor's time zone.

import type { Period } from "../src/platform/widget-messages";

const DAY_MS = 86_400_000;

/** Days may have 23 or 25 hours. */
function midnight(at: number, daysLater = 0) {
  const date = new Date(at);
  return +new Date(date.getFullYear(), date.getMonth(), date.getDate() + daysLater);
}

export function formats(language: string, now = Date.now) {
  const format = (at: number, options: Intl.DateTimeFormatOptions) =>
    new Date(at).toLocaleString(language, options);
  const clock = (at: number) => format(at, { timeStyle: "short" });
  const weekday = (at: number) => format(at, { weekday: "long" });
  const daysUntil = (at: number) => Math.round((midnight(at) - midnight(now())) / DAY_MS);

  function day(at: number) {
    const days = daysUntil(at);
    if (Math.abs(days) < 2)
      return new Intl.RelativeTimeFormat(language, { numeric: "auto" }).format(days, "day");
    return days > 0 && days < 7 ? weekday(at) : format(at, { month: "long", day: "numeric" });
  }

  /** Returns the next seven days, Monday first. Neighbours with the same hours share a row. */
  function week(periods: Period[]) {
    const rows: { first: string; days: string; hours: string }[] = [];
    for (let index = 0; index < 7; index++) {
      const from = midnight(now(), (index + 8 - new Date(now()).getDay()) % 7);
      const to = midnight(from, 1);
      const hours = periods
        .filter(([start, end]) => start < to && end > from)
        .map(([start, end]) => `${clock(Math.max(start, from))}–${clock(Math.min(end, to))}`)
        .join("\n");
      const last = rows.at(-1);
      if (last?.hours === hours) last.days = `${last.first} – ${weekday(from)}`;
      else rows.push({ first: weekday(from), days: weekday(from), hours });
    }
    return rows;
  }

  return {
    clock,
    day,
    week,
    moment: (at: number) => (daysUntil(at) ? `${day(at)} ${clock(at)}` : clock(at)),
    minutes: (count: number) =>
      count.toLocaleString(language, { style: "unit", unit: "minute", unitDisplay: "long" }),
  };
}
