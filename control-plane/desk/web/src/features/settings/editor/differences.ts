// Describes how two versions of a document differ, with the labels of its form.
import { findChoice, findSpec, type Source } from "../form/fields";
import {
  asList,
  asValues,
  canonical,
  type Fields,
  type Json,
  type Shape,
  type Values,
} from "../form/shape";
import type { Message } from "../language";

export interface Subject {
  form: string;
  fields: Fields;
}

export interface Wording {
  t: (message: Message, ...values: string[]) => string;
  languageName: (code: string) => string;
  describeWeek?: (hours: string) => string;
  /** Returns the name of what a value from this list refers to. */
  nameOf?: (source: Source | undefined, id: string) => string;
}

export interface Change {
  /** The labels and names that lead to the field. */
  place: string[];
  sentence: string;
}

/** A value's position in a document. A key that the form does not know has no shape. */
interface Position {
  shape?: Shape;
  names: string[];
  place: string[];
}

const isTable = (value: Json) => asValues(value) === value;
const isSame = (left: Json, right: Json) => canonical(left) === canonical(right);
const isMap = ({ shape }: Position) => shape?.type !== "object" && shape?.type !== "union";
const itemOf = ({ shape }: Position) => (shape && "item" in shape ? shape.item : undefined);

function fieldsOf({ shape }: Position): Fields {
  if (shape?.type === "union") return Object.assign({}, ...Object.values(shape.variants));
  return shape?.type === "object" ? shape.fields : {};
}

export function describeChanges(
  before: Values,
  after: Values,
  { form, fields }: Subject,
  { t, languageName, describeWeek = String, nameOf = (_, id) => id }: Wording,
): Change[] {
  function enter(at: Position, key: string): Position {
    if (isMap(at)) {
      const isByLanguage = at.shape?.type === "text" || /^(say|play)$/.test(`${at.names.at(-1)}`);
      const place = [
        ...at.place,
        isByLanguage ? languageName(key) : nameOf(findSpec(at.names)?.keySource, key),
      ];
      return { shape: itemOf(at), names: at.names, place };
    }
    const names = [...at.names, key];
    const label = findSpec(names)?.label;
    return { shape: fieldsOf(at)[key], names, place: [...at.place, label ? t(label) : key] };
  }

  function summarize(value: Json, at: Position): string {
    if (Array.isArray(value))
      return value.map((entry) => summarize(entry, { ...at, shape: itemOf(at) })).join(", ");
    if (typeof value === "boolean") return value ? t("Yes") : t("No");
    if (isTable(value)) {
      const entries = Object.entries(asValues(value)).map(([key, entry]) => {
        const inner = enter(at, key);
        return `${inner.place.at(-1)}: ${summarize(entry, inner)}`;
      });
      return entries.join(", ");
    }
    if (findSpec(at.names)?.source === "language") return languageName(`${value}`);
    if (findSpec(at.names)?.control === "week") return describeWeek(`${value}`);
    const choice = findChoice(at.names, `${value}`);
    return choice ? t(choice) : nameOf(findSpec(at.names)?.source, `${value}`);
  }

  const added = ({ place }: Position, text: string) => ({
    place,
    sentence: text ? t("Adds “{0}”.", text) : t("Adds an empty entry."),
  });
  const removed = ({ place }: Position, text: string) => ({
    place,
    sentence: text ? t("Removes “{0}”.", text) : t("Removes an empty entry."),
  });

  function compareTables(old: Values, now: Values, at: Position): Change[] {
    const keys = [...new Set([...Object.keys(old), ...Object.keys(now)])];
    // A whole step, for example, is only named.
    const isNamed = (key: string) =>
      isMap(at) && itemOf(at)?.type === "object" && !(key in old && key in now);
    return [
      ...keys.filter(isNamed).map((key) => (key in now ? added(at, key) : removed(at, key))),
      ...keys.flatMap((key) => (isNamed(key) ? [] : compare(old[key], now[key], enter(at, key)))),
    ];
  }

  function compareLists(old: Json[], now: Json[], at: Position): Change[] {
    const item = { ...at, shape: itemOf(at) };
    const only = (own: Json[], others: Json[]) =>
      own.filter((entry) => !others.some((other) => isSame(entry, other)));
    const [gone, fresh] = [only(old, now), only(now, old)];
    if (old.length === now.length && gone.length + fresh.length === 0)
      return [{ place: at.place, sentence: t("Changes the order.") }];
    if (old.length === now.length && old.every(isTable))
      return old.flatMap((entry, index) =>
        compare(entry, now[index], { ...item, place: [...at.place, `${index + 1}`] }),
      );
    return [
      ...fresh.map((entry) => added(at, summarize(entry, item))),
      ...gone.map((entry) => removed(at, summarize(entry, item))),
    ];
  }

  function compare(old: Json, now: Json, at: Position): Change[] {
    if (isSame(old, now)) return [];
    const both = [old, now].filter((value) => value != null);
    if (both.every(isTable)) return compareTables(asValues(old), asValues(now), at);
    if (both.every(Array.isArray)) return compareLists(asList(old), asList(now), at);
    const [from, to] = [summarize(old, at), summarize(now, at)];
    if (old == null) return [{ place: at.place, sentence: t("Sets it to “{0}”.", to) }];
    if (now == null) return [removed(at, from)];
    return [{ place: at.place, sentence: t("Changes from “{0}” to “{1}”.", from, to) }];
  }

  return compare(before, after, { shape: { type: "object", fields }, names: [form], place: [] });
}
