// The views of the inbox, and their addresses. A conversation's address also names the list beside it.
import { type IconName, useStore } from "ui";
import { address } from "ui/router";
import { can, type Schemas } from "../../platform/api";
import { t } from "../../platform/language";

export const VIEWS = {
  mine: { title: t("Mine"), icon: "user" },
  unassigned: { title: t("Unassigned"), icon: "unassigned" },
  mentions: { title: t("Mentions"), icon: "at" },
  snoozed: { title: t("Snoozed"), icon: "snooze" },
  all: { title: t("All open"), icon: "list" },
  bot: { title: t("With the bot"), icon: "bolt" },
  resolved: { title: t("Resolved conversations"), icon: "check" },
} satisfies Record<string, { title: string; icon: IconName }>;

export type View = keyof typeof VIEWS;

export const FILTERS = [
  "status",
  "agent",
  "queue",
  "channel",
  "label",
  "priority",
  "overdue",
  "close_reason",
  "medium",
  "from",
  "to",
] as const;
const PARAMS = [...FILTERS, "is_email", "order"];

/** The views for the addresses of 0.3.0, which were `/conversations?state=…`. */
const STATES: Record<string, View> = { waiting: "unassigned", bot: "bot", closed: "resolved" };

export interface List {
  view: View;
  /** The filters and the order, as `GET /v1/inbox` takes them. */
  params: Record<string, string>;
  /** The id of the saved view that was opened. Its filters may have been changed since. */
  saved?: string;
}

export const isInboxPath = (path: string) => /^\/($|inbox|conversations)/.test(path);

export function listAt({ pathname, searchParams }: URL): List {
  const [, section, second] = pathname.split("/");
  const older =
    section === "conversations" && !second && (STATES[searchParams.get("state") ?? ""] ?? "all");
  const named = (section === "inbox" ? second : searchParams.get("view") || older) || "";
  return {
    view: Object.hasOwn(VIEWS, named) ? (named as View) : can("phone") ? "mine" : "all",
    params: Object.fromEntries([...searchParams].filter(([name]) => PARAMS.includes(name))),
    saved: searchParams.get("saved") ?? undefined,
  };
}

export const useList = () => listAt(useStore(address));

export function listOfSaved({ id, query }: Schemas["SavedView"]): List {
  const url = new URL(`/conversations?${query}`, location.href);
  return { ...listAt(url), saved: id };
}

/** A list as a saved view stores it. Equal lists give equal texts. */
export const queryOf = ({ view, params }: List) =>
  `${new URLSearchParams(Object.entries({ view, ...params }).sort())}`;

function withQuery(path: string, params: Record<string, string>, saved?: string) {
  const query = `${new URLSearchParams(saved ? { ...params, saved } : params)}`;
  return query ? `${path}?${query}` : path;
}

export const listAddress = ({ view, params, saved }: List) =>
  withQuery(`/inbox/${view}`, params, saved);

export const conversationAddress = (id: string, { view, params, saved }: List) =>
  withQuery(`/conversations/${encodeURIComponent(id)}`, { view, ...params }, saved);
