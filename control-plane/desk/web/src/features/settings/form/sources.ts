// The lists from which references are chosen.

import { useContext } from "preact/hooks";
import { optionsOf } from "ui";
import { ONCE } from "ui/query";
import { can, useQuery } from "../../../platform/api";
import { languageName } from "../../../platform/format";
import { LANGUAGE_CODES, locale } from "../../../platform/language";
import { presetName, presetOptions } from "../../../platform/language/presets";
import { displayName, type NameKind, namedOptions, skillName } from "../../../platform/names";
import { namesById } from "../../../records/conversations/labels";
import { mediumName } from "../../../records/conversations/names";
import { t } from "../language";
import type { Site } from "../telephony/starters";
import { FormContext } from "./context";
import type { Source } from "./fields";
import { asTexts, type Json } from "./shape";

const LETTERS = [..."ABCDEFGHIJKLMNOPQRSTUVWXYZ"];

const byName = (options: [string, string][]) =>
  Object.fromEntries(options.sort(([, left], [, right]) => left.localeCompare(right, locale)));

function countries() {
  const names = new Intl.DisplayNames(locale, { type: "region", fallback: "none" });
  const codes = LETTERS.flatMap((first) => LETTERS.map((second) => first + second));
  // Browsers also know former codes, under the names of their successors.
  const current = codes.filter((code) => new Intl.Locale("und", { region: code }).region === code);
  const named = current.map((code): [string, string] => [code, names.of(code) ?? ""]);
  return byName(named.filter(([code, name]) => name && !/^(E[UZ]|QO|UN|X[AB]|ZZ)$/.test(code)));
}

export const languageOptions = () =>
  byName(LANGUAGE_CODES.map((code) => [code, languageName(code)]));

const FIXED: Partial<Record<Source, () => Record<string, string>>> = {
  country: countries,
  language: languageOptions,
  timeZone: () => optionsOf([...new Set(["UTC", ...Intl.supportedValuesOf("timeZone")])]),
  register: () => ({ formal: t("Formal"), informal: t("Informal") }),
  medium: () => ({ voice: t("Calls"), chat: t("Chat"), email: t("E-mail|medium") }),
  method: () => optionsOf(["GET", "POST", "PUT", "PATCH", "DELETE"]),
};
const cached: Record<string, Record<string, string>> = {};

function fixedOptions(source: Source | undefined) {
  const fixed = source && FIXED[source];
  if (!fixed) return undefined;
  cached[source] ??= fixed();
  return cached[source];
}

export const useTelephony = (isWanted = true) =>
  useQuery("GET /v1/telephony", isWanted ? {} : null, ONCE);

const NAMED: Partial<Record<Source, NameKind>> = {
  ...{ queue: "queue", calendar: "calendar", menu: "menu", skill: "skill", flow: "flow" },
  ...{ mailbox: "channel", channel: "channel", do_not_call_list: "do_not_call_list" },
};

/** Returns the name of the object that a value of a list refers to, or else the value. */
export function referenceName(source: Source | undefined, id: string) {
  if (source === "language") return languageName(id);
  if (source === "outcome") return presetName(id);
  if (source === "channelKind") return mediumName({ medium: id, channel: id });
  const fixed = fixedOptions(source);
  if (fixed) return (Object.hasOwn(fixed, id) && fixed[id]) || id;
  const kind = source && NAMED[source];
  if (kind === "skill") return skillName(id);
  return kind ? displayName(kind, id) : id;
}

/** Returns the names by value, or nothing while they are unknown. */
export function useOptions(source: Source | undefined): Record<string, string> | undefined {
  const is = (...sources: Source[]) => sources.some((it) => it === source);
  const objects = useTelephony(is("queue", "calendar", "menu", "skill")).data?.objects;
  const centre = useQuery("GET /v1/centre", is("queue", "skill") ? {} : null, ONCE).data;
  const channels = useQuery(
    "GET /v1/channels",
    is("mailbox", "channel", "channelKind") ? {} : null,
    ONCE,
  ).data?.items;
  const owners = useQuery("GET /v1/colleagues", is("owner") ? {} : null, ONCE).data?.items;
  const forms = useQuery("GET /v1/forms", is("event") ? {} : null, ONCE).data;
  const caseTypes = useQuery("GET /v1/case-types", is("caseType") ? {} : null, ONCE).data?.types;
  const users = useQuery("GET /v1/users", is("user") && can("admin") ? {} : null, ONCE).data?.items;
  const documents = useQuery(
    "GET /v1/documents",
    is("flow") && can("admin") ? {} : null,
    ONCE,
  ).data;
  const articles = useQuery("GET /v1/article-titles", is("article") ? {} : null, ONCE).data;
  const blocked = useQuery(
    "GET /v1/do-not-call-lists",
    is("do_not_call_list") ? {} : null,
    ONCE,
  ).data;
  const settings = useQuery("GET /v1/settings", is("outcome") ? {} : null, ONCE).data;
  const { steps } = useContext(FormContext);
  const fixed = fixedOptions(source);
  if (fixed) return fixed;
  if (settings) return presetOptions(settings.dispositions);
  if (owners) return namesById(owners);
  if (articles) return byName(Object.entries(articles.titles));
  if (caseTypes)
    return byName(Object.entries(caseTypes).map(([id, { title }]) => [id, presetName(title)]));
  if (is("step")) return steps?.labels;
  const named = objects?.filter(({ kind }) => kind === source).map(({ name }) => name);
  const skills = objects?.find(({ kind }) => kind === "centre")?.values.skills;
  const lists: Partial<Record<Source, string[]>> = {
    queue: named?.length ? named : centre?.queues.map(({ name }) => name),
    skill: skills ? asTexts(skills as Json) : centre?.skills,
    calendar: named,
    menu: named,
    mailbox: channels?.filter(({ kind }) => kind === "email").map(({ name }) => name),
    channel: channels?.map(({ name }) => name),
    channelKind: channels?.map(({ kind }) => kind),
    event: forms?.webhook_events,
    flow: documents?.items.flatMap(({ kind, name }) => (kind === "flow" ? name : [])),
    do_not_call_list: blocked?.items.map(({ id }) => id),
    user: users?.map(({ email }) => email),
  };
  const list = source && lists[source];
  const kind = source && NAMED[source];
  if (list && kind) return namedOptions(kind, list);
  return list && Object.fromEntries(list.map((id) => [id, referenceName(source, id)]));
}

/** Returns the URLs at which desk takes what the steps of a menu send. */
export function useReceivers() {
  const base = `${useTelephony().data?.hook_url}/mesh`;
  return {
    lookup: `${base}/lookup`,
    voicemail: `${base}/voicemail`,
    callback: `${base}/callback`,
    survey: `${base}/survey`,
  };
}

/** Returns the queue that new objects begin with. */
export function useFirstQueue() {
  const queues = Object.keys(useOptions("queue") ?? {});
  return queues.includes("support") ? "support" : (queues[0] ?? "support");
}

/** Returns what a new menu is made of. */
export function useSite(): Site {
  const first = useFirstQueue();
  const [calendar] = Object.keys(useOptions("calendar") ?? {});
  const names = useOptions("queue") ?? {};
  const queues = [...new Set([first, ...Object.keys(names)])];
  const { lookup, voicemail } = useReceivers();
  return { queues, names, calendar, lookup, voicemail: `${voicemail}?queue=${first}` };
}
