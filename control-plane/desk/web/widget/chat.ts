// The page inside the widget's frame.

import { render } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { Linked } from "../src/platform/linked";
import { pickWords } from "./words";

interface Message {
  id: string;
  is_own: boolean;
  is_automatic: boolean;
  author: string | null;
  at: number;
  text: string;
  choices: string[];
  files: { name: string; is_image: boolean; url: string }[];
}

interface Chat {
  version: string;
  title: string;
  welcome: string | null;
  state: { messages: Message[]; is_waiting: boolean };
}

interface Draft {
  id: string;
  body: string | File;
}

const RETRY_MS = 3000;
const TIMEOUT_MS = 40_000;
const FILE_BYTES_MAX = 10 << 20;
const options = new URLSearchParams(location.hash.slice(1));
const language = options.get("language") || navigator.language;
const words = pickWords(language);
const view = { chat: undefined as Chat | undefined, unsent: [] as Draft[], notice: "" };
const pause = () => new Promise((resolve) => setTimeout(resolve, RETRY_MS * (1 + Math.random())));

function update(change: Partial<typeof view>) {
  Object.assign(view, change);
  render(<Page />, document.body);
}

/** Returns `undefined` if the request should be repeated. */
async function ask(path: string, query: Record<string, string>, body?: BodyInit) {
  const url = `${location.pathname}/${path}?${new URLSearchParams({ ...query, language })}`;
  const response = await fetch(url, {
    method: body ? "POST" : "GET",
    headers: { authorization: `Bearer ${options.get("secret")}` },
    body,
    credentials: "omit",
    signal: AbortSignal.timeout(TIMEOUT_MS),
  }).catch(() => undefined);
  const isFinal = response && response.status < 500 && ![408, 429].includes(response.status);
  if (!isFinal) update({ notice: words.offline });
  else if (response.status === 401 || response.status === 404) update({ notice: words.expired });
  else if (view.notice === words.offline) update({ notice: "" });
  return isFinal ? response : undefined;
}

async function follow() {
  for (;;) {
    const response = await ask("messages", { version: view.chat?.version ?? "" });
    if (response && !response.ok) return;
    const chat: Chat | undefined = await response?.json().catch(() => undefined);
    const last = chat?.state.messages.at(-1);
    const isNews =
      view.chat && last && !last.is_own && last.id !== view.chat.state.messages.at(-1)?.id;
    if (isNews) parent.postMessage("news", "*");
    if (chat) update({ chat });
    else await pause();
  }
}

/** Sends one at a time, which keeps the order. The id makes a second attempt harmless. */
async function send(body: string | File) {
  if (body instanceof File && (body.size === 0 || body.size > FILE_BYTES_MAX))
    return update({ notice: words.large });
  const id = crypto.getRandomValues(new BigUint64Array(1)).join();
  update({ unsent: [...view.unsent, { id, body }], notice: "" });
  if (view.unsent.length > 1) return;
  for (let draft = view.unsent[0]; draft; draft = view.unsent[0]) {
    const { id, body } = draft;
    const response = await (body instanceof File
      ? ask("files", { id, name: body.name }, body)
      : ask("messages", {}, JSON.stringify({ id, text: body })));
    if (!response) await pause();
    else
      update({
        unsent: view.unsent.slice(1),
        notice: response.ok ? "" : view.notice || words.refused,
      });
  }
}

const Icon = ({ path }: { path: string }) => (
  <svg viewBox="0 0 16 16" aria-hidden="true">
    <path d={path} />
  </svg>
);

function Bubble({ message, isLast }: { message: Message; isLast: boolean }) {
  const author = message.is_automatic ? words.assistant : message.author;
  return (
    <li class={message.is_own ? "own" : ""}>
      {author && <small>{author}</small>}
      {message.text && (
        <p dir="auto">
          <Linked text={message.text} />
        </p>
      )}
      {message.files.map(({ name, is_image, url }) => (
        <a key={url} href={url} download={name} class="file">
          {is_image ? <img src={url} alt={name} /> : name}
        </a>
      ))}
      {isLast && message.choices.length > 0 && (
        <div class="choices">
          {message.choices.map((choice) => (
            <button key={choice} type="button" onClick={() => send(choice)}>
              {choice}
            </button>
          ))}
        </div>
      )}
    </li>
  );
}

function Page() {
  const { chat, unsent, notice } = view;
  const [text, setText] = useState("");
  const log = useRef<HTMLDivElement>(null);
  const picker = useRef<HTMLInputElement>(null);
  const messages = chat?.state.messages ?? [];
  const scroll = () => log.current?.scrollTo(0, log.current.scrollHeight);
  useLayoutEffect(scroll, [messages.at(-1)?.id, unsent.length]);
  const submit = (event: Event) => {
    event.preventDefault();
    if (text.trim()) send(text.trim());
    setText("");
  };
  return (
    <main>
      <h1>{chat?.title ?? words.chat}</h1>
      <div
        class="log"
        role="log"
        aria-label={words.chat}
        // biome-ignore lint/a11y/noNoninteractiveTabindex: it scrolls
        tabIndex={0}
        ref={log}
        onLoadCapture={scroll}
      >
        <ol>
          {chat?.welcome && (
            <li>
              <p dir="auto">{chat.welcome}</p>
            </li>
          )}
          {messages.map((message, index) => (
            <Bubble
              key={message.id}
              message={message}
              isLast={index === messages.length - 1 && unsent.length === 0}
            />
          ))}
          {unsent.map(({ id, body }) => (
            <li key={id} class="own unsent">
              <p dir="auto">{body instanceof File ? body.name : body}</p>
            </li>
          ))}
        </ol>
      </div>
      <p role="status">{notice || (chat?.state.is_waiting && words.waiting)}</p>
      <form onSubmit={submit}>
        <textarea
          rows={2}
          dir={text ? "auto" : undefined}
          maxLength={4000}
          aria-label={words.message}
          placeholder={words.message}
          value={text}
          onInput={(event) => setText(event.currentTarget.value)}
          onKeyDown={(event) =>
            event.key === "Enter" && !event.shiftKey && !event.isComposing && submit(event)
          }
        />
        <input
          type="file"
          hidden
          ref={picker}
          onChange={({ currentTarget }) => {
            for (const file of currentTarget.files ?? []) send(file);
            currentTarget.value = "";
          }}
        />
        <button type="button" aria-label={words.attach} onClick={() => picker.current?.click()}>
          <Icon path="m13 7.5-5 5a3.2 3.2 0 0 1-4.5-4.5l5-5a2.1 2.1 0 0 1 3 3l-5 5a1 1 0 0 1-1.5-1.5L9.5 5" />
        </button>
        <button type="submit" aria-label={words.send}>
          <Icon path="M8 13V3M4 7l4-4 4 4" />
        </button>
      </form>
    </main>
  );
}

document.documentElement.lang = language;
document.dir = /^(ar|fa|he|ur)\b/.test(language) ? "rtl" : "ltr";
addEventListener("keydown", ({ key }) => key === "Escape" && parent.postMessage("close", "*"));
addEventListener("focus", () => document.querySelector("textarea")?.focus());
// Only a listed website can frame this page. Outside a frame, the secret is that of a link's author,
// who could read the conversation.
if (parent !== window) {
  update({});
  follow();
}
