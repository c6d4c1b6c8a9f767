// The question for a rating, with five faces and a comment. desk supplies its words.

import type { Rating } from "../src/platform/widget-messages";
import { element, icon } from "./dom";
import { checkLength, update } from "./session";
import { words } from "./words";

const COMMENT_CHARS_MAX = 2000;
const FACE = "M8 1.5a6.5 6.5 0 1 0 .01 0M6 6v.7M10 6v.7";
const MOUTHS = [
  "M5.4 11.2c1.2-2.2 4-2.2 5.2 0",
  "M5.7 10.7c1.3-1.1 3.3-1.1 4.6 0",
  "M5.7 10.2h4.6",
  "M5.7 9.8c1.3 1.2 3.3 1.2 4.6 0",
  "M5.1 9.2h5.8c-.5 3.3-5.3 3.3-5.8 0z",
];

export function ratingCard({ text, form }: Rating) {
  const className = "card rating";
  const title = element("b", {}, text);
  if (!form) return element("p", { className }, title);
  const { url, scores, comment } = form;
  const faces = scores.map((ariaLabel, index) => {
    const value = `${index + 1}`;
    const radio = element("input", {
      type: "radio",
      name: "score",
      required: true,
      value,
      ariaLabel,
    });
    return element("label", { title: ariaLabel }, radio, icon(FACE + MOUTHS[index]));
  });
  const field = element("textarea", {
    name: "comment",
    rows: 3,
    ariaLabel: comment,
    placeholder: comment,
    oninput: () => field.setCustomValidity(checkLength(field.value, COMMENT_CHARS_MAX)),
  });
  const onsubmit = async (event: Event) => {
    event.preventDefault();
    const body = new URLSearchParams(new FormData(card) as never);
    const response = await fetch(card.action, { method: "POST", body, credentials: "omit" }).catch(
      () => {},
    );
    update({ notice: response?.ok ? "" : words.refused });
  };
  const card = element(
    "form",
    { className, action: url, onsubmit },
    title,
    element("p", { role: "radiogroup", ariaLabel: text }, ...faces),
    element("p", {}, element("small", {}, scores[0]), element("small", {}, scores[4])),
    field,
    element("button", { className: "solid wide" }, words.send),
  );
  return card;
}
