// The page inside the widget's frame.

import { isComposing, isEnter } from "../src/platform/keys";
import { element, iconButton, list } from "./dom";
import { header, ring } from "./header";
import { firstScreen } from "./help";
import { history } from "./history";
import {
  checkLength,
  follow,
  isPreview,
  language,
  listenToPage,
  reportTyping,
  send,
  tellPage,
  view,
} from "./session";
import { isAskingFirst, waiting } from "./waiting";
import { loadWords, words } from "./words";

const CLIP = "m13 7.5-5 5a3.2 3.2 0 0 1-4.5-4.5l5-5a2.1 2.1 0 0 1 3 3l-5 5a1 1 0 0 1-1.5-1.5L9.5 5";
/** Further up than this, the visitor is reading, and the page does not scroll. */
const END_DISTANCE_PX = 80;
const TEXT_CHARS_MAX = 4000;

function composer() {
  const lengthNotice = element("p", { role: "status", className: "problem" });
  const resize = () => {
    field.style.height = "";
    field.style.height = `${field.scrollHeight + 2}px`;
    field.dir = field.value ? "auto" : document.dir;
  };
  const submit = (event: Event) => {
    event.preventDefault();
    field.focus();
    if (checkLength(field.value, TEXT_CHARS_MAX)) return;
    if (field.value.trim()) send(field.value.trim());
    field.value = "";
    resize();
  };
  const field = element("textarea", {
    rows: 1,
    ariaLabel: words.message,
    oninput() {
      const notice = checkLength(field.value, TEXT_CHARS_MAX);
      lengthNotice.textContent = notice;
      field.ariaInvalid = `${!!notice}`;
      sendButton.disabled = !!notice;
      resize();
      reportTyping();
    },
    onkeydown(event) {
      if (isEnter(event) && !event.shiftKey) submit(event);
    },
  });
  const picker = element("input", {
    type: "file",
    hidden: true,
    onchange() {
      for (const file of picker.files ?? []) send(file);
      picker.value = "";
    },
  });
  const attach = iconButton(words.attach, CLIP, () => picker.click());
  const sendButton = iconButton(words.send, "M8 13V3M4 7l4-4 4 4", submit);
  sendButton.classList.add("solid");
  return {
    field,
    picker,
    attach,
    lengthNotice,
    footer: element("footer", {}, attach, picker, field, sendButton),
  };
}

function closeOnEscape(event: KeyboardEvent) {
  if (event.key === "Escape" && !isComposing(event)) tellPage("close");
}

function start() {
  const top = header();
  const log = element("div", { role: "log", ariaLabel: words.chat });
  const below = element("div", { ariaLive: "polite" });
  const scroller = element("div", { className: "scroller", tabIndex: 0 }, log, below);
  const status = element("p", { role: "status" });
  const { field, picker, attach, lengthNotice, footer } = composer();
  const help = firstScreen(closeOnEscape);
  const parts = [top.element, help.footer, scroller, status, lengthNotice, footer];
  const main = element("main", {}, ...parts);
  const setLog = list(log);
  const setBelow = list(below);
  let isAtEnd = true;

  function scroll() {
    if (!isAtEnd) return;
    // The opening hours must not push the question for an address out of sight.
    const first = below.querySelector("form") && (below.firstElementChild as HTMLElement);
    scroller.scrollTop = first ? first.offsetTop - END_DISTANCE_PX : scroller.scrollHeight;
  }

  function focus() {
    if (document.activeElement === document.body) (view.showsHelp ? help.button : field).focus();
  }

  function draw() {
    const { chat, notice, unsent } = view;
    if (chat) {
      document.body.style.setProperty("--brand", chat.style.color);
      document.body.style.setProperty("--on-brand", chat.style.text_color);
    }
    const count = scroller.textContent?.length;
    top.draw();
    help.draw();
    main.className = view.showsHelp ? "help" : "";
    if (view.showsHelp && document.activeElement === field) help.button.focus();
    setLog(history());
    setBelow(waiting());
    if (status.textContent !== notice) status.textContent = notice;
    footer.hidden = isAskingFirst();
    const types = chat?.file_types ?? ["*"];
    attach.hidden = types.length === 0;
    picker.accept = types.includes("*") ? "" : types.map((type) => `.${type}`).join();
    field.placeholder = chat?.state.messages.at(-1)?.is_last ? words.newChat : words.message;
    isAtEnd ||= unsent.length > 0;
    if (count !== scroller.textContent?.length) scroll();
  }

  scroller.onscroll = () => {
    const end = log.offsetHeight - scroller.clientHeight;
    if (scroller.clientHeight) isAtEnd = scroller.scrollTop > end - END_DISTANCE_PX;
  };
  scroller.addEventListener("load", scroll, true);
  // It also changes when the frame is opened, and when a phone shows its keyboard.
  new ResizeObserver(scroll).observe(scroller);
  addEventListener("keydown", closeOnEscape);
  addEventListener("focus", focus);
  footer.inert = isPreview;
  document.body.append(main);
  if (document.hasFocus()) focus();
  follow({ draw, ring });
}

document.documentElement.lang = language;
document.dir = /^(ar|fa|he|ur)\b/.test(language) ? "rtl" : "ltr";
// Only a listed website can frame this page. Outside a frame, the secret is that of a link's author,
// who could read the conversation.
if (parent !== window) {
  listenToPage();
  loadWords(language).then(start);
}
