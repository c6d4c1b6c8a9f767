// Requests to desk, typed by its OpenAPI document.
import { Store, useStore } from "ui";
import { fetchWithin } from "ui/fetch";
import { createClient, Problem, refreshWhere, SLOW, staggerPolls } from "ui/query";
import type { Operations, Schemas } from "../schema";
import { type Change, concerns, noteRequest, notify } from "./changes";
import { language, t } from "./language";
import { loadServerTexts } from "./language/server";

export type { Schemas };
export type Reply<K extends keyof Operations> = Operations[K]["response"];
export type Body<K extends keyof Operations> = Operations[K]["body"];
export type Scope = Schemas["Scope"];

const REQUEST_TIMEOUT_MS = 120_000;
/** Browsers let 64 KiB outlast a page. */
const KEEPALIVE_CHARS_MAX = 20_000;

/** `undefined` until the first answer, and `null` while nobody is logged in. */
export const me = new Store<Schemas["Me"] | null | undefined>(undefined);
export const can = (scope: Scope) => me.value?.scopes.includes(scope) ?? false;
/** A confined supervisor cannot change or read what concerns every queue. */
export const supervisesAll = () => can("supervise") && !me.value?.user?.is_confined;

/** Runs `forget` when another user logs in in this tab. An expired session alone loses nothing. */
export function onUserChange(forget: () => void) {
  let last: string | undefined;
  me.listeners.add(() => {
    const id = me.value?.user?.id ?? last;
    if (last && id !== last) forget();
    last = id;
  });
}

/** A problem that desk has reported, with the request's fields that it concerns. */
export class Refusal extends Problem {
  fields: string[] = [];
  metadata: Record<string, string> = {};
}

const outage = (status: number) =>
  new Problem(status, t("Desk does not respond."), t("Calls go on without it."));

async function send(method: string, path: string, body?: unknown, abort?: AbortSignal) {
  const isJson = body !== undefined && !(body instanceof Blob);
  const json = isJson ? JSON.stringify(body) : undefined;
  const response = await fetchWithin(REQUEST_TIMEOUT_MS, path, {
    method,
    headers: isJson ? { "content-type": "application/json" } : {},
    body: json ?? (body as Blob | undefined),
    // A draft is saved when its tab is hidden, which may be because it closes.
    keepalive: document.hidden && json !== undefined && json.length < KEEPALIVE_CHARS_MAX,
    signal: abort,
  }).catch(() => {
    throw outage(0);
  });
  if (response.ok) return response;
  const problem = await response.json().catch(() => {
    // A proxy answers in desk's place.
    if ([502, 503, 504].includes(response.status)) throw outage(response.status);
    return { detail: `HTTP ${response.status}` };
  });
  if (problem.reason === "NO_IDENTITY") me.value === null || me.set(null);
  else if (response.status !== 404) await loadServerTexts();
  const fix = problem.reason === "INVALID" ? "" : problem.fix;
  const { detail, reason, fields = [], metadata = {} } = problem;
  throw Object.assign(new Refusal(response.status, detail, fix, reason), { fields, metadata });
}

staggerPolls();
export const { request, useQuery, useLatestQuery } = createClient<Operations>(async (...args) => {
  noteRequest();
  return (await send(...args)).json().catch(() => {
    throw outage(0);
  });
}, SLOW);

export const fetchBlob = async (path: string) => (await send("GET", path)).blob();

export async function loadMe() {
  const found = await request("GET /v1/me", {});
  me.set(found);
  // E-mails follow the page. After a failure, the next visit tries again.
  if (found.user && found.language !== language)
    request("PUT /v1/me/language", {}, { language }).catch(() => {});
}

/** Tells the other tabs, which might otherwise keep their phone until their next request. */
const logouts = new BroadcastChannel("logout");
logouts.onmessage = () => me.set(null);

export async function logOut() {
  await request("DELETE /auth/session", {});
  logouts.postMessage(null);
  me.set(null);
}

/** Returns the id of the user whom the mesh knows by this name, as an agent or as a supervisor. */
export const userOf = (subject: string) => subject.replace(/\.supervisor$/, "");

/** Returns a function that gives the name of a user. */
export function useUserNames(): (id: string | null) => string {
  const own = useStore(me)?.user?.id;
  const users = useQuery("GET /v1/colleagues", {}, 6 * SLOW).data?.items;
  return (subject) => {
    const id = subject && userOf(subject);
    if (id === "bot") return t("Bot");
    return users?.find((user) => user.id === id)?.name ?? (id === own ? t("You") : (id ?? ""));
  };
}

export const useSettings = () => useQuery("GET /v1/settings", {}, 6 * SLOW).data;

/** Reads again whatever shows a record. */
export function refreshRecord(change: Change) {
  refreshWhere((source) => concerns(change, source));
  notify(change);
}

/** Reads again the queries of some operations, whatever their parameters. */
export function refreshOperations(...operations: (keyof Operations)[]) {
  refreshWhere(({ operation }) => operations.some((named) => named === operation));
}
