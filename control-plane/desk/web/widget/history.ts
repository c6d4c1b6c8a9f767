// The messages of the chat, with their authors and times.

import { withLinks } from "../src/platform/links";
import type { Message } from "../src/platform/widget-messages";
import { element, type Item } from "./dom";
import { send, times, view } from "./session";
import { words } from "./words";

const link = (href: string) =>
  element("a", { href, target: "_blank", rel: "noreferrer", dir: "ltr" }, href);

export const bubble = (text: string, kind = "") =>
  element("p", { className: `bubble ${kind}`, dir: "auto" }, ...withLinks(text, link));

const line = (key: string, className: string, text: string): Item => [
  key + text,
  () => element("p", { className }, text),
];

function content({ is_own, text, files }: Message) {
  const links = files.map(({ name, is_image, is_refused, url }) =>
    is_refused
      ? bubble(`${name}: ${words.refused}`)
      : element(
          "a",
          { href: url, download: name, className: is_image ? "" : "bubble" },
          is_image ? element("img", { src: url, alt: name }) : name,
        ),
  );
  return element("div", { className: is_own ? "own" : "" }, text && bubble(text), ...links);
}

function caption({ is_automatic, author, at }: Message) {
  const name = is_automatic ? words.assistant : author;
  // The name may have another direction than the page.
  return (name ? `\u2068${name}\u2069 · ` : "") + times.moment(at);
}

/** The buttons go away. The text field would open a phone's keyboard. */
export const keepFocus = () => document.querySelector<HTMLElement>(".scroller")?.focus();

function choose(text: string) {
  keepFocus();
  send(text);
}

function choices({ choices, text }: Message) {
  const buttons = choices.map((text) => element("button", { onclick: () => choose(text) }, text));
  return element("div", { className: "choices", role: "group", ariaLabel: text }, ...buttons);
}

/** Choices that the visitor has passed over. Without them, their question would make no sense. */
const pastChoices = ({ choices }: Message) =>
  element("ul", { className: "past" }, ...choices.map((it) => element("li", { dir: "auto" }, it)));

export function history(): Item[] {
  const { chat, unsent } = view;
  const messages = chat?.state.messages ?? [];
  const items: Item[] = [];
  const welcome = chat?.welcome;
  if (welcome) items.push([welcome, () => bubble(welcome)]);
  const open = unsent.length === 0 && messages.at(-1);
  let agent: string | null = null;
  for (const [index, message] of messages.entries()) {
    const { id, author, is_own, is_last } = message;
    const next = messages[index + 1];
    const end = is_last ? [line(id, "event", words.ended)] : [];
    if (author && author !== agent) items.push(line(id, "event", words.joined(author)));
    agent = is_last ? null : (author ?? agent);
    if (message.is_survey) {
      items.push(...end);
      continue;
    }
    // The text changes when a later message completes a card number.
    items.push([`${id} ${message.text}`, () => content(message)]);
    const hasChoices = message.choices.length > 0;
    const isChosen = message.choices.some((it) => it === (next?.text ?? unsent[0]?.body));
    if (hasChoices && message !== open && !isChosen)
      items.push([`${id}!`, () => pastChoices(message)]);
    if (is_last || next?.is_own !== is_own || caption(next) !== caption(message))
      items.push(line(id, is_own ? "caption own" : "caption", caption(message)));
    if (hasChoices && message === open) items.push([`${id}?`, () => choices(message)]);
    items.push(...end);
  }
  for (const { id, body } of unsent) {
    const text = body instanceof File ? body.name : body;
    items.push([id, () => element("div", { className: "own unsent" }, bubble(text))]);
  }
  return items;
}
