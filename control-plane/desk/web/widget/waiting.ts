// What the visitor sees below the messages: the wait, the opening hours, and the questions for an address or a rating.

import type { Period } from "../src/platform/widget-messages";
import { element, type Item } from "./dom";
import { bubble, keepFocus } from "./history";
import { ratingCard } from "./rating";
import { checkLength, report, times, update, view } from "./session";
import { words } from "./words";

const NAME_CHARS_MAX = 100;

function addressForm(isFirst: boolean, needsName: boolean, value: string) {
  const name = element("input", { autocomplete: "name", required: isFirst });
  name.oninput = () => name.setCustomValidity(checkLength(name.value, NAME_CHARS_MAX));
  const email = element("input", {
    type: "email",
    autocomplete: "email",
    pattern: ".+@.+\\..+",
    dir: "ltr",
    required: true,
    value,
  });
  const onsubmit = (event: Event) => {
    event.preventDefault();
    const contact = { name: name.value.trim(), email: email.value.toLowerCase() };
    update({ contact, isChangingAddress: false, notice: "" });
    document.querySelector<HTMLElement>("footer textarea")?.focus();
  };
  return element(
    "form",
    { className: "card", onsubmit },
    needsName && element("label", {}, isFirst ? words.name : words.optionalName, name),
    element("label", {}, words.address, email),
    element("small", {}, words.purpose),
    element("button", { className: "solid wide" }, isFirst ? words.start : words.replyByMail),
  );
}

function openingHours(periods: Period[]) {
  const rows = times
    .week(periods)
    .flatMap(({ days, hours }) => [
      element("dt", {}, days),
      element("dd", {}, hours || words.closedDay),
    ]);
  return element(
    "section",
    { className: "card" },
    element("p", {}, element("b", {}, words.hours), element("small", {}, words.timeZone)),
    element("dl", {}, ...rows),
  );
}

function confirmation(email: string) {
  const onclick = () => update({ isChangingAddress: true });
  return element(
    "p",
    { className: "note" },
    `${words.willMail(email)} `,
    element("button", { onclick }, words.change),
  );
}

function personButton() {
  const onclick = () => {
    keepFocus();
    report({ wants_person: true });
  };
  return element("button", { className: "person", onclick }, words.person);
}

const typing = () =>
  element(
    "div",
    {},
    element("p", { className: "bubble typing", ariaHidden: "true" }, "•••"),
    element("p", { className: "caption" }, words.typing),
  );

/** The visitor must give an address before writing. */
export const isAskingFirst = () => !!view.chat?.state.asks?.is_first && !view.contact;

export function waiting(): (Item | false)[] {
  if (!view.chat) return [];
  const { state } = view.chat;
  const { messages, is_waiting, is_ongoing, wait_minutes, away, asks, rating } = state;
  const isAsking = !!asks && !view.contact;
  const isFirst = isAskingFirst();
  // desk stores an address only with a conversation. One that is asked first may get no e-mail.
  const email = (asks && !asks.is_first && view.contact?.email) || state.email;
  const isUnanswered = is_ongoing ? !messages.at(-1)?.author : !!away && !rating;
  const wait = wait_minutes ? ` ${words.usualWait(times.minutes(wait_minutes))}` : "";
  const request = isAsking && !isFirst && words.leaveAddress;
  const advice = request || (is_ongoing ? words.willReply : words.leaveMessage);
  const text = away
    ? `${away.is_closed ? words.closed : words.nobody} ${advice}`
    : request
      ? `${words.busy} ${request}`
      : is_waiting && words.waiting + wait;
  const isChanging = view.isChangingAddress;
  return [
    !!rating && [rating.text, () => ratingCard(rating)],
    state.is_with_bot && ["person", personButton],
    !!text && [text, () => bubble(text)],
    (isAsking || isChanging) && [
      `form ${isFirst}`,
      () => addressForm(isFirst, !!asks?.needs_name, email ?? ""),
    ],
    !!email && isUnanswered && !isChanging && [email, () => confirmation(email)],
    !!away?.periods.length && [`${away.periods}`, () => openingHours(away.periods)],
    view.isTyping && ["typing", typing],
  ];
}
