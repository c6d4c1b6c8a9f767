// Days that repeat by the Chinese or the Hijri calendar, and China's public holidays.
import type { Message } from "../language";

export type LunarSystem = "chinese" | "hijri";
/** A month and a day. */
export type LunarDay = [number, number];

export interface LunarDays {
  system: LunarSystem;
  first: LunarDay;
  last: LunarDay;
}

/** Returns nothing for other dates, also for those of one year. */
export function readLunar(text: string): LunarDays | undefined {
  const match = /^(chinese|hijri) (\d\d?)-(\d\d?)(?:\.\.(\d\d?)-(\d\d?))?$/.exec(text);
  if (!match) return undefined;
  const [, system, month = 0, day = 0, lastMonth = month, lastDay = day] = match;
  return { system: system as LunarSystem, first: [+month, +day], last: [+lastMonth, +lastDay] };
}

export function writeLunar({ system, first, last }: LunarDays): string {
  const ends = [first, last].map((day) => day.map((it) => `${it}`.padStart(2, "0")).join("-"));
  return `${system} ${[...new Set(ends)].join("..")}`;
}

/** Qingming is the day on which the sun reaches 15°. This approximation holds from 2000 to 2099. */
export function qingming(year: number): string {
  const day = Math.floor((year % 100) * 0.2422 + 4.81) - Math.floor((year % 100) / 4);
  return `${year}-04-0${day}`;
}

/** The days off by law since 2025, without the working days that are moved each year. */
export const chineseHolidays = (year: number): [Message, string][] => [
  ["New Year's Day", "01-01"],
  ["Spring Festival", "chinese 12-30..01-03"],
  ...[0, 1, 2].map((later): [Message, string] => ["Qingming Festival", qingming(year + later)]),
  ["Labour Day", "05-01..05-02"],
  ["Dragon Boat Festival", "chinese 05-05"],
  ["Mid-Autumn Festival", "chinese 08-15"],
  ["National Day", "10-01..10-03"],
];
