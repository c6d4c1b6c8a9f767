// What the visitor sees below the messages: the wait, the opening hours, and the question for an address.

import { element, type Item } from "./dom";
import { bubble } from "./history";
import type { Period } from "./messages";
import { checkLength, times, update, view } from "./session";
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
    document.querySelector("textarea")?.focus();
  };
  return element(
    "form",
    { className: "card", onsubmit },
    needsName && element("label", {}, isFirst ? words.name : words.optionalName, name),
    element("label", {}, words.address, email),
    element("small", {}, words.purpose),
    element("button", { className: "solid" }, isFirst ? words.start : words.replyByMail),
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
  const { messages, is_waiting, is_ongoing, wait_minutes, away, asks, email } = view.chat.state;
  const isAsking = !!asks && !view.contact;
  const isFirst = isAskingFirst();
  const isUnanswered = is_ongoing && !messages.at(-1)?.author;
  const wait = wait_minutes ? ` ${words.usualWait(times.minutes(wait_minutes))}` : "";
  const closed = `${words.closed} ${isAsking ? words.leaveAddress : is_ongoing ? words.willReply : words.leaveMessage}`;
  const busy = isAsking && !isFirst && `${words.busy} ${words.leaveAddress}`;
  const text = away ? closed : busy || (is_waiting && words.waiting + wait);
  const isChanging = view.isChangingAddress;
  return [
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
