// Numbers and times as the console prints them. Times are UTC, as in meshctl and the logs.

const ACRONYMS = /\b(ack|alg|bgp|dtls|dtmf|ice|invite|nat|ok|pop|s?rtp|sip)\b/g;

type Maybe = number | null | undefined;

/** Makes a formatter pass on a missing value, which tables show as a dash. */
const optional = (format: (value: number) => string) => (value: Maybe) =>
  value === null || value === undefined ? undefined : format(value);

const pad = (value: number, digits = 2) => String(Math.floor(value)).padStart(digits, "0");

export const count = (value: number) => value.toLocaleString("en-US");
export const plural = (value: number, noun: string) =>
  `${count(value)} ${noun}${value === 1 ? "" : "s"}`;

export const decimal = optional((value) => value.toFixed(1));
export const millis = optional((ms) => `${ms < 10 ? ms.toFixed(1) : Math.round(ms)} ms`);
export const seconds = optional((ms) => `${(ms / 1000).toFixed(ms < 1000 ? 2 : 1)} s`);

/** Formats a share of 1. Only all and nothing are printed as 100% and 0%. */
export const percent = optional((share) => {
  if (share <= 0 || share >= 1) return `${Math.round(share * 100)}%`;
  return `${Math.min(99.9, Math.max(0.1, share * 100)).toFixed(1)}%`;
});

/** Formats a time within a call: 3:41, or 1:03:41. */
export function clock(ms: number): string {
  const s = Math.max(0, ms) / 1000;
  if (s < 3600) return `${Math.floor(s / 60)}:${pad(s % 60)}`;
  return `${Math.floor(s / 3600)}:${pad((s / 60) % 60)}:${pad(s % 60)}`;
}

export const preciseClock = (ms: number) => `${clock(ms)}.${pad(Math.max(0, ms) % 1000, 3)}`;

/** Formats a duration in its largest sensible unit. */
export function span(ms: number): string {
  const s = Math.max(0, Math.floor(ms / 1000));
  if (s < 120) return `${s} s`;
  if (s < 7200) return `${Math.floor(s / 60)} min`;
  if (s < 172_800) return `${Math.floor(s / 3600)} h`;
  const days = Math.floor(s / 86_400);
  return days < 730 ? `${days} days` : `${count(Math.floor(days / 365))} years`;
}

/** Formats a moment, with its date unless that is today's. */
export function moment(at: number | string, now = Date.now()): string {
  const iso = new Date(at).toJSON() ?? "";
  const isToday = iso.startsWith(new Date(now).toJSON().slice(0, 10));
  return iso.slice(isToday ? 11 : 0, 19).replace("T", " ");
}

/** Turns an identifier such as `caller_hung_up` into words. */
export function words(name: string): string {
  const text = name.replaceAll("_", " ").replace(ACRONYMS, (word) => word.toUpperCase());
  return text.charAt(0).toUpperCase() + text.slice(1);
}

/** Lists the first few names and counts the rest. */
export function list(names: string[], most = 4): string {
  const shown =
    names.length > most ? [...names.slice(0, most - 1), `${names.length - most + 1} more`] : names;
  return new Intl.ListFormat("en-GB").format(shown);
}

export const sum = (values: number[]) => values.reduce((a, b) => a + b, 0);

/** Tells whether any word of a filter occurs in any of the texts. An empty filter matches all. */
export function matches(filter: string, ...texts: (string | null | undefined)[]): boolean {
  const all = texts.join(" ").toLowerCase();
  return filter
    .trim()
    .toLowerCase()
    .split(/\s+/)
    .some((word) => all.includes(word));
}
