// Hours of the week, such as "mon-fri 8-12 14-18, sat 9-13", as a list of periods for each day.

/** From and until, such as "08:00". An end that is not after the beginning is on the next day. */
export type Period = [string, string];
export type Week = Period[][];

const DAYS = ["monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday"];

const dayOf = (name = "") => DAYS.findIndex((day) => name.length >= 2 && day.startsWith(name));

function readPeriod(text: string): Period | undefined {
  const [, ...parts] = /^(\d\d?)(?::(\d\d))?-(\d\d?)(?::(\d\d))?$/.exec(text) ?? [];
  const time = (hour = "", minute = "00") => `${`${Number(hour) % 24}`.padStart(2, "0")}:${minute}`;
  return parts.length > 0 ? [time(parts[0], parts[1]), time(parts[2], parts[3])] : undefined;
}

/** Returns nothing for a text that it does not understand. */
export function readWeek(text: string): Week | undefined {
  const week: Week = DAYS.map(() => []);
  for (const part of text.trim() ? text.toLowerCase().split(",") : []) {
    const words = part.trim().split(/\s+/);
    const [first, last = first] = (/^\d/.test(words[0] ?? "") ? "mon-sun" : (words.shift() ?? ""))
      .split("-")
      .map(dayOf);
    const periods = (words.length > 0 ? words : ["0-24"]).map(readPeriod);
    if (first === undefined || last === undefined || first < 0 || last < 0) return undefined;
    if (periods.includes(undefined)) return undefined;
    for (let offset = 0; offset <= (last - first + 7) % 7; offset++)
      week[(first + offset) % 7]?.push(...(periods as Period[]));
  }
  return week;
}

/** A page passes the names of the days in its language. */
export function writeWeek(week: Week, nameOf = (day: number) => DAYS[day]?.slice(0, 3)): string {
  const times = week.map((periods) =>
    periods.map(([from, until]) => `${from}-${until === "00:00" ? "24:00" : until}`).join(" "),
  );
  const parts = times.flatMap((text, first) => {
    if (!text || times[first - 1] === text) return [];
    let last = first;
    while (times[last + 1] === text) last++;
    const names = [...new Set([first, last])].map(nameOf);
    return `${names.join("-")} ${text}`;
  });
  return parts.join(", ");
}
