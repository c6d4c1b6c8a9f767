// The controls of weekly hours and of days.
import { useState } from "preact/hooks";
import { Button } from "ui";
import { DAY_MS, formatTime } from "../../../platform/format";
import { t } from "../language";
import { type FieldProps, Group, RemoveButton, specOf } from "./context";
import { Options, StringField } from "./controls";
import {
  chineseHolidays,
  type LunarDay,
  type LunarDays,
  type LunarSystem,
  readLunar,
  writeLunar,
} from "./lunar";
import { asList, asText, asValues } from "./shape";
import { type Period, readWeek, writeWeek } from "./week";

const MONDAY = Date.UTC(2024, 0, 1, 12);
const LEAP_YEAR = 2024;
const USUAL: Period = ["09:00", "17:00"];

/** Returns hours such as "mon-fri 9-17" with the days in the page's language. */
export function describeWeek(text: string) {
  const week = readWeek(text);
  const nameOf = (day: number) =>
    formatTime(MONDAY + day * DAY_MS, { weekday: "short", timeZone: "UTC" });
  return week ? writeWeek(week, nameOf) : text;
}

function Day(props: { index: number; periods: Period[]; onChange: (periods: Period[]) => void }) {
  const { periods, onChange } = props;
  const name = formatTime(MONDAY + props.index * DAY_MS, { weekday: "long", timeZone: "UTC" });
  const time = (at: number, end: 0 | 1) => (
    <input
      class="input"
      type="time"
      aria-label={end ? t("{0}, until", name) : t("{0}, from", name)}
      value={periods[at]?.[end]}
      onChange={({ currentTarget: { value } }) =>
        value &&
        onChange(periods.map((it, index) => (index === at ? (it.with(end, value) as Period) : it)))
      }
    />
  );
  return (
    <div class="row wrap day">
      <label class="row check">
        <input
          type="checkbox"
          checked={periods.length > 0}
          onChange={({ currentTarget }) => onChange(currentTarget.checked ? [USUAL] : [])}
        />
        {name}
      </label>
      {periods.map((_, at) => (
        <span key={at} class="row">
          {time(at, 0)}–{time(at, 1)}
          {periods.length > 1 && (
            <RemoveButton name={name} onClick={() => onChange(periods.toSpliced(at, 1))} />
          )}
        </span>
      ))}
      {periods.length > 0 && (
        <Button
          kind="quiet square"
          icon="plus"
          label={t("Add a period on {0}", name)}
          onClick={() => onChange([...periods, ["18:00", "20:00"]])}
        />
      )}
    </div>
  );
}

export function WeekField(props: FieldProps) {
  const week = readWeek(asText(props.value));
  if (!week) return <StringField {...props} />;
  const isEmpty = week.every((periods) => periods.length === 0);
  const monday = week[0] ?? [];
  return (
    <Group {...props} isWhole>
      {week.map((periods, index) => (
        <Day
          key={index}
          index={index}
          periods={periods}
          onChange={(changed) => props.onChange(writeWeek(week.with(index, changed)))}
        />
      ))}
      {isEmpty && <p class="small secondary">{t(specOf(props).empty ?? "None")}</p>}
      {monday.length > 0 && (
        <Button
          kind="link add"
          onClick={() => props.onChange(writeWeek(week.map((it, day) => (day < 5 ? monday : it))))}
        >
          {t("Copy Monday to all weekdays")}
        </Button>
      )}
    </Group>
  );
}

/** Reads "2027-03-26", "12-25" and ranges of them. Any other stays a text. */
function readDays(text: string) {
  const [, from = "", until = ""] =
    /^((?:\d{4}-)?\d\d-\d\d)(?:\.\.((?:\d{4}-)?\d\d-\d\d))?$/.exec(text) ?? [];
  if (text && !from) return undefined;
  const year = text.includes("02-29") ? LEAP_YEAR : new Date().getFullYear();
  const withYear = (day: string) => (day.length === 5 ? `${year}-${day}` : day);
  return { from: withYear(from), until: withYear(until), repeats: from.length === 5 };
}

function SystemChoice({ system, onChange }: Pick<FieldProps, "onChange"> & { system: string }) {
  const systems = {
    "": t("Gregorian date"),
    chinese: t("Chinese lunar date"),
    hijri: t("Hijri date"),
  };
  return (
    <select
      class="input"
      aria-label={t("Kind of date")}
      value={system}
      onChange={({ currentTarget: { value } }) => onChange(value && `${value} 01-01`)}
    >
      <Options of={systems} />
    </select>
  );
}

/** Of each calendar, the middle of the first month of a year without a leap month. */
const FIRST_MONTHS: Record<LunarSystem, [string, number]> = {
  chinese: ["chinese", Date.UTC(2026, 2, 3)],
  hijri: ["islamic-umalqura", Date.UTC(2026, 5, 30)],
};
const LUNAR_MONTH_MS = 29.53 * DAY_MS;

const numbered = (count: number, nameOf: (index: number) => string) =>
  Object.fromEntries(Array.from({ length: count }, (_, index) => [index + 1, nameOf(index)]));

function LunarField(props: FieldProps & { days: LunarDays }) {
  const { days } = props;
  const [calendar, start] = FIRST_MONTHS[days.system];
  const parts = [
    [
      t("Month"),
      numbered(12, (at) => formatTime(start + at * LUNAR_MONTH_MS, { calendar, month: "long" })),
    ],
    [t("Day"), numbered(30, (at) => `${at + 1}`)],
  ] as const;
  // A single day stays one, or the range would wrap around nearly the whole year.
  const change = (end: "first" | "last", day: LunarDay) => {
    const last = `${days.first}` === `${days.last}` ? day : days.last;
    props.onChange(writeLunar({ ...days, last, [end]: day }));
  };
  const selects = (end: "first" | "last", label: string) =>
    parts.map(([part, options], index) => (
      <select
        key={part}
        class="input"
        name={`${props.path.join(".")}:${end}.${index}`}
        aria-label={`${label}: ${part}`}
        value={days[end][index]}
        onChange={({ currentTarget }) =>
          change(end, days[end].with(index, +currentTarget.value) as LunarDay)
        }
      >
        <Options of={options} />
      </select>
    ));
  const hint = days.system === "chinese" ? t("Day 30 is the last day of any month.") : undefined;
  return (
    <Group {...props} hint={hint} isWhole>
      <div class="row wrap days">
        {selects("first", t("First day"))}–{selects("last", t("Last day"))}
        <SystemChoice {...props} system={days.system} />
      </div>
    </Group>
  );
}

export function AddChineseHolidays({ value, onChange }: FieldProps) {
  const entries = asList(value);
  const missing = chineseHolidays(new Date().getFullYear())
    .filter(([, days]) => entries.every((entry) => asValues(entry).days !== days))
    .map(([name, days]) => ({ name: t(name), days }));
  if (missing.length === 0)
    return (
      <p class="small muted">
        {t("Add the further days off and the working weekends once the government announces them.")}
      </p>
    );
  return (
    <Button kind="link add" icon="plus" onClick={() => onChange([...entries, ...missing])}>
      {t("Add China's public holidays")}
    </Button>
  );
}

export function DaysField(props: FieldProps) {
  // The text cannot hold a last day without a first, or the year of a day that repeats.
  const [typed, setTyped] = useState<{ text: string; days: ReturnType<typeof readDays> }>();
  const days = typed && typed.text === props.value ? typed.days : readDays(asText(props.value));
  const lunar = readLunar(asText(props.value));
  if (lunar) return <LunarField {...props} days={lunar} />;
  if (!days) return <StringField {...props} />;
  const mayRepeat = specOf(props).control === "days";
  const change = (part: Partial<typeof days>) => {
    const { from, until, repeats } = { ...days, ...part };
    const written = [from, until].filter(Boolean).map((day) => (repeats ? day.slice(5) : day));
    const text = from ? written.join("..") : "";
    setTyped({ text, days: { from, until, repeats } });
    props.onChange(text);
  };
  const date = (end: "from" | "until", label: string) => (
    <input
      class="input"
      type="date"
      name={end === "from" ? props.path.join(".") : undefined}
      aria-label={label}
      value={days[end]}
      onChange={({ currentTarget }) => change({ [end]: currentTarget.value })}
    />
  );
  return (
    <Group {...props} isWhole>
      <div class="row wrap days">
        {date("from", t("First day"))}–{date("until", t("Last day"))}
        {mayRepeat && (
          <>
            <label class="row check">
              <input
                type="checkbox"
                checked={days.repeats}
                onChange={({ currentTarget }) => change({ repeats: currentTarget.checked })}
              />
              {t("Every year")}
            </label>
            {props.names.includes("except") && <SystemChoice {...props} system="" />}
          </>
        )}
      </div>
    </Group>
  );
}
