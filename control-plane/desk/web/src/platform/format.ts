import type { Schemas } from "./api";
import { language, locale, t } from "./language";

export const DAY_MS = 86_400_000;
export const PERIODS: Record<string, string> = { 1: t("Today"), 7: t("7 days"), 30: t("30 days") };
export const timeZone = Intl.DateTimeFormat().resolvedOptions().timeZone;

const formats = new Map<string, Intl.DateTimeFormat>();

export function formatTime(time: number, options: Intl.DateTimeFormatOptions): string {
  const key = JSON.stringify(options);
  const format = formats.get(key) ?? new Intl.DateTimeFormat(locale, options);
  formats.set(key, format);
  return format.format(time);
}

export const clock = (time: number) => formatTime(time, { timeStyle: "short" });
export const moment = (time: number) =>
  formatTime(time, { dateStyle: "medium", timeStyle: "short" });

export function startOfDay(time: number, daysLater = 0): number {
  const date = new Date(time);
  return new Date(date.getFullYear(), date.getMonth(), date.getDate() + daysLater).getTime();
}

/** The time of day for today, and otherwise the date. */
export function recently(time: number): string {
  if (time >= startOfDay(Date.now())) return clock(time);
  const year = Date.now() - time > 300 * DAY_MS ? "numeric" : undefined;
  return formatTime(time, { day: "numeric", month: "short", year });
}

/** Such as 2:47 or 1:02:47. */
export function duration(ms: number): string {
  const seconds = Math.max(0, Math.round(ms / 1000));
  const pad = (number: number) => `${number % 60}`.padStart(2, "0");
  const minutes = Math.floor(seconds / 60);
  const start = minutes < 60 ? minutes : `${Math.floor(minutes / 60)}:${pad(minutes)}`;
  return `${start}:${pad(seconds)}`;
}

const units = Object.fromEntries(
  ["minute", "hour", "day"].map((unit) => [
    unit,
    new Intl.NumberFormat(locale, { style: "unit", unit, unitDisplay: "short" }),
  ]),
);

/** Such as 0:41, 6 min, 2 hr or 3 days. */
export function span(ms: number): string {
  const minutes = Math.floor(ms / 60_000);
  if (minutes < 1) return duration(Math.min(ms, 59_000));
  const [size, unit] =
    minutes < 120 ? [1, "minute"] : minutes < 2880 ? [60, "hour"] : [1440, "day"];
  return units[unit]?.format(Math.floor(minutes / size)) ?? "";
}

/** Such as 17 min or 40 hr 30 min. */
export function hoursAndMinutes(ms: number): string {
  const minutes = Math.round(ms / 60_000);
  const hours = minutes >= 60 ? `${units.hour?.format(Math.floor(minutes / 60))} ` : "";
  return `${hours}${units.minute?.format(minutes % 60)}`;
}

/** The weekday and the time within a week from now, and otherwise the date and the time. */
export function nearMoment(time: number): string {
  const now = Date.now();
  if (startOfDay(time) === startOfDay(now)) return clock(time);
  if (Math.abs(time - now) > 6 * DAY_MS) return moment(time);
  return `${formatTime(time, { weekday: "short" })} ${clock(time)}`;
}

export const seconds = (value?: number | null) =>
  value == null ? undefined : duration(value * 1000);

export const percent = (share?: number | null, maximumFractionDigits = 0) =>
  share?.toLocaleString(locale, { style: "percent", maximumFractionDigits });

export const count = (value: number) => Math.round(value).toLocaleString(locale);

export function languageName(code?: string | null): string {
  try {
    return code ? (new Intl.DisplayNames(language, { type: "language" }).of(code) ?? code) : "";
  } catch {
    return code ?? "";
  }
}

/** The customer's time, or a range if the country has several zones. */
export function localTime(zones: string[], now: number): string {
  try {
    const wall = (zone: string) => new Date(now).toLocaleString("sv", { timeZone: zone });
    const sorted = zones.toSorted((left, right) => wall(left).localeCompare(wall(right)));
    const times = sorted.map((zone) => formatTime(now, { timeStyle: "short", timeZone: zone }));
    if (times[0] !== times.at(-1)) return `${times[0]} – ${times.at(-1)}`;
    const named = { hour: "numeric", minute: "2-digit", timeZoneName: "shortGeneric" } as const;
    return zones[0] ? formatTime(now, { ...named, timeZone: zones[0] }) : "";
  } catch {
    // This browser does not know a zone.
    return zones.join(", ");
  }
}

export function contactName(
  { profile, pseudonym, members }: Schemas["ContactView"],
  unnamed = t("Anonymous customer"),
): string {
  if (members.length === 0) return pseudonym;
  return profile.name || profile.phones[0] || profile.emails[0] || unnamed;
}

export const callerName = (from?: string | null) =>
  from?.startsWith("+") ? from : t("Anonymous caller");

export function initials(name: string): string {
  const words = name.split(/\s+/).slice(0, 2);
  const number = words.find((word) => /^\d\d?$/.test(word));
  return number ?? words.map((word) => [...word][0]?.toUpperCase()).join("");
}

/** Also names what became of a call outside its tickets. */
export function callResultName(result: string | null): string {
  const names: Record<string, string> = {
    voicemail: t("Left a voicemail"),
    forwarded: t("Forwarded to a number"),
    closed: t("After hours"),
    menu: t("Ended in the menu"),
    bot: t("Only the bot"),
    screened: t("Stopped by screening"),
  };
  return names[result ?? ""] ?? resultName(result);
}

export function resultName(result: string | null): string {
  const names: Record<string, string> = {
    answered: t("Answered"),
    abandoned: t("Abandoned"),
    left: t("Left the queue"),
    redirected: t("Redirected"),
    timeout: t("Waited too long"),
    closed: t("Queue closed"),
    full: t("Queue full"),
    callback: t("Asked for a call-back"),
    dropped: t("Dropped by a failure"),
    busy: t("Busy"),
    no_answer: t("No answer"),
    canceled: t("Canceled"),
    failed: t("The call failed"),
    error: t("Error"),
  };
  return result ? (names[result] ?? t("End unknown")) : t("In progress");
}
