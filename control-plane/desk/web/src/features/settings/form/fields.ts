// What a schema does not say about a field: its label, its hint and its control.
import type { Message } from "../language";
import { AUTOMATION } from "./labels/automation";
import { CAMPAIGNS } from "./labels/campaigns";
import { CHANNELS } from "./labels/channels";
import { CHOICES } from "./labels/choices";
import { PACKS } from "./labels/packs";
import { RULES } from "./labels/rules";
import { SETTINGS } from "./labels/settings";
import type { Spec, Specs } from "./labels/spec";
import { TELEPHONY } from "./labels/telephony";
import { TESTS } from "./labels/tests";

export type { Source, Spec } from "./labels/spec";

/** The fields that mean the same in every form. */
const SHARED: Specs = {
  kind: "Kind",
  title: "Title",
  name: "Name",
  queue: { label: "Queue", source: "queue" },
  time_zone: { label: "Time zone", source: "timeZone" },
  language: { label: "Language", source: "language" },
  country: {
    label: "Country",
    source: "country",
    hint: "For numbers that are written without a country code.",
  },
  url: { label: "URL", control: "url" },
  region: { label: "Data region", hint: "Where the other side keeps data, such as eu." },
};

/** A form without a layout shows its fields in this order. */
const SPECS: Specs = Object.assign(
  {},
  SHARED,
  TELEPHONY,
  CHANNELS,
  AUTOMATION,
  RULES,
  CAMPAIGNS,
  SETTINGS,
  PACKS,
  TESTS,
);
const KEYS = Object.keys(SPECS);

/** Returns the longest ending of the names that is a key, such as "steps.next" for "flow.steps.next". */
const findKey = (table: object, names: string[]) =>
  names.map((_, first) => names.slice(first).join(".")).find((key) => Object.hasOwn(table, key)) ??
  "";

export function findSpec(names: string[]): Spec | undefined {
  const spec = SPECS[findKey(SPECS, names)];
  return typeof spec === "string" ? { label: spec } : spec;
}

export const findChoice = (names: string[], option: string): Message | undefined =>
  CHOICES[findKey(CHOICES, names)]?.[option];

export const orderOf = (names: string[]) => KEYS.indexOf(findKey(SPECS, names));
