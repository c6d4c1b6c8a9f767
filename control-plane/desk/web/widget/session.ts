// The frame's state, and its requests to desk.

import { fetchWithin } from "ui/fetch";
import { replaceDeadConnections, Watchdog } from "ui/reconnect";
import type { Chat, FrameReport, PageReport, PreviewReport } from "../src/platform/widget-messages";
import { newSecret } from "./dom";
import { formats } from "./times";
import { words } from "./words";

interface Draft {
  id: string;
  body: string | File;
}

export interface Contact {
  name: string;
  email: string;
}

const RETRY_MS = 3000;
const TIMEOUT_MS = 40_000;
const TYPING_SHOWN_MS = 10_000;
const TYPING_REPEAT_MS = 5000;
const FILE_BYTES_MAX = 10 << 20;
const options = new URLSearchParams(location.hash.slice(1));
const firstSecret = options.get("secret") ?? "";
let secret = firstSecret;

/** A page's `lang` may be anything, such as `pt_BR`. */
function readLanguage(tag: string) {
  try {
    return new Intl.Locale(tag.replace("_", "-")).baseName;
  } catch {
    return "en";
  }
}

export const language = readLanguage(options.get("language") || navigator.language);
/** The form of a channel supplies the state, and nothing is sent. */
export const isPreview = location.pathname === "/chat.html";
export const times = formats(language);
export const view = {
  chat: undefined as Chat | undefined,
  unsent: [] as Draft[],
  notice: "",
  /** What the visitor has entered, until desk has it. */
  contact: undefined as Contact | undefined,
  isChangingAddress: false,
  isTyping: false,
  /** The first screen, with the help centre, covers the messages. */
  showsHelp: false,
  // The script of 0.3.0 sends no reports.
  isOpen: !options.has("reports"),
  page: "",
};
/** What desk has been told. */
const reported = { page: "", seen: 0, typedAt: 0, contact: undefined as Contact | undefined };
let listener = { draw() {}, ring() {} };
let typingTimer: ReturnType<typeof setTimeout> | undefined;

const pause = () => new Promise((resolve) => setTimeout(resolve, RETRY_MS * (1 + Math.random())));

const reconnect = () => Promise.all([replaceDeadConnections("omit"), pause()]);
const watchdog = new Watchdog();

/** Returns a notice if the text has more code points than desk takes. `maxLength` would cut it without one. */
export function checkLength(text: string, limit: number) {
  const count = [...text.trim()].length;
  const format = (number: number) => number.toLocaleString(language);
  return count > limit ? words.tooLong(format(count), format(limit)) : "";
}

export const tellPage = (report: FrameReport) => parent.postMessage(report, "*");

export function update(change: Partial<typeof view>) {
  Object.assign(view, change);
  listener.draw();
  reportChanges();
}

function request(path: string, query: Record<string, string>, body?: BodyInit) {
  const url = `${location.pathname}/${path}?${new URLSearchParams({ ...query, language })}`;
  return fetchWithin(TIMEOUT_MS, url, {
    method: body ? "POST" : "GET",
    headers: { authorization: `Bearer ${secret}` },
    body,
    credentials: "omit",
  }).catch(() => undefined);
}

/** Replaces an anonymous visitor's secret that has expired. A member's token is the website's to renew. */
function renewSecret() {
  if (secret !== firstSecret || !/^[\da-f]{32,64}$/.test(secret)) return;
  secret = newSecret();
  tellPage(`secret:${secret}`);
}

/** Repeats a request until desk decides it. */
async function ask(path: string, query: Record<string, string>, body?: BodyInit) {
  for (;;) {
    const used = secret;
    if (!body) watchdog.start();
    const response = await request(path, query, body);
    if (!body) watchdog.stop();
    const status = response?.status ?? 500;
    if (status === 401) renewSecret();
    if (status === 401 && secret !== used) continue;
    if (response && status < 500 && status !== 408 && status !== 429) {
      if (status === 401 || status === 404) update({ notice: words.expired });
      else if (view.notice === words.offline) update({ notice: "" });
      return response;
    }
    if (path !== "visitor") update({ notice: words.offline });
    await (response ? pause() : reconnect());
  }
}

export const report = (fields: object) => ask("visitor", {}, JSON.stringify(fields));

function reportChanges() {
  const { chat, contact, page, isOpen, showsHelp } = view;
  const seen = chat?.state.messages.findLast((message) => message.is_unread)?.at ?? 0;
  if (isOpen && !showsHelp && !document.hidden && seen > reported.seen) {
    reported.seen = seen;
    report({ seen_until: seen });
  }
  // desk stores these with a conversation.
  if (!chat?.state.is_ongoing) {
    reported.page = "";
    return;
  }
  if (page !== reported.page) {
    reported.page = page;
    report({ page });
  }
  if (contact && contact !== reported.contact) {
    reported.contact = contact;
    report(contact).then(({ ok }) => {
      if (!ok) update({ contact: undefined, notice: words.wrongAddress });
    });
  }
}

export function reportTyping() {
  if (!view.chat?.state.is_ongoing || Date.now() < reported.typedAt + TYPING_REPEAT_MS) return;
  reported.typedAt = Date.now();
  request("visitor", {}, JSON.stringify({ is_typing: true }));
}

function receive(chat: Chat) {
  const known = view.chat?.state.messages.map(({ id }) => id);
  const { messages, is_ongoing, email, rating } = chat.state;
  const hasNews = known && messages.some(({ id, is_own }) => !is_own && !known.includes(id));
  const unread = messages.filter((message) => message.is_unread).length;
  tellPage({ unread, isOngoing: is_ongoing });
  if (hasNews) {
    tellPage("news");
    listener.ring();
  }
  if (chat.is_typing) {
    clearTimeout(typingTimer);
    typingTimer = setTimeout(() => update({ isTyping: false }), TYPING_SHOWN_MS);
  }
  const isChatting = is_ongoing || unread || rating?.form || view.unsent.length;
  update({
    chat,
    showsHelp: known ? view.showsHelp : chat.help_centre && !isChatting,
    isTyping: !hasNews && (chat.is_typing || view.isTyping),
    contact: email === view.contact?.email ? undefined : view.contact,
  });
}

/** The website reports when the frame has loaded, which may be before its words have. */
export function listenToPage() {
  addEventListener("message", (event: MessageEvent<PageReport & PreviewReport>) => {
    const { source, data } = event;
    if (source !== parent) return;
    // Only desk's own pages may frame the preview.
    if (isPreview) update(data);
    else if (typeof data?.page === "string") update({ isOpen: data.isOpen, page: data.page });
  });
}

/** While desk waits for news, it sends spaces as heartbeats. */
async function readChat(response: Response): Promise<Chat> {
  const reader = response.body?.pipeThrough(new TextDecoderStream()).getReader();
  for (let text = ""; ; ) {
    watchdog.start();
    const chunk = await reader?.read().finally(() => watchdog.stop());
    if (!chunk || chunk.done) return JSON.parse(text);
    text += chunk.value;
    if (!text.trim()) watchdog.handleHeartbeat();
  }
}

export async function follow(wanted: typeof listener) {
  listener = wanted;
  document.addEventListener("visibilitychange", reportChanges);
  update({});
  while (!isPreview) {
    const response = await ask("messages", { version: view.chat?.version ?? "" });
    if (!response.ok) return;
    const chat = await readChat(response).catch(() => undefined);
    if (chat) receive(chat);
    else await reconnect();
  }
}

/** Sends one at a time, which keeps the order. The id makes a second attempt harmless. */
export async function send(body: string | File) {
  if (body instanceof File && (body.size === 0 || body.size > FILE_BYTES_MAX))
    return update({ notice: words.large });
  const isAllowed = (type: string, name: string) =>
    type === "*" || name.toLowerCase().endsWith(`.${type}`);
  if (body instanceof File && view.chat?.file_types.every((type) => !isAllowed(type, body.name)))
    return update({ notice: words.type });
  const id = crypto.getRandomValues(new BigUint64Array(1)).join();
  reported.typedAt = 0;
  update({ unsent: [...view.unsent, { id, body }], notice: "" });
  if (view.unsent.length > 1) return;
  for (let draft = view.unsent[0]; draft; draft = view.unsent[0]) {
    const { id, body } = draft;
    const { ok } = await (body instanceof File
      ? ask("files", { id, name: body.name }, body)
      : ask("messages", {}, JSON.stringify({ id, text: body })));
    update({ unsent: view.unsent.slice(1), notice: ok ? "" : view.notice || words.refused });
  }
}
