// The page inside the widget's frame.

import { isComposing, isEnter } from "../src/platform/keys";
import { element, icon, list, stored } from "./dom";
import { helpCentre } from "./help";
import { history } from "./history";
import {
  checkLength,
  follow,
  language,
  listenToPage,
  reportTyping,
  send,
  tellPage,
  times,
  view,
} from "./session";
import { isAskingFirst, waiting } from "./waiting";
import { loadWords, words } from "./words";

const MUTE_KEY = "voxmesh-chat-muted";
const SPEAKER = "M2.5 6.2h2.2L8 3.4v9.2L4.7 9.8H2.5z";
const MOON = "M13.4 9.6A5.8 5.8 0 0 1 6.4 2.6a5.8 5.8 0 1 0 7 7z";
const CLIP = "m13 7.5-5 5a3.2 3.2 0 0 1-4.5-4.5l5-5a2.1 2.1 0 0 1 3 3l-5 5a1 1 0 0 1-1.5-1.5L9.5 5";
/** Further up than this, the visitor is reading, and the page does not scroll. */
const END_DISTANCE_PX = 80;
const TEXT_CHARS_MAX = 4000;

let isMuted = false;
let audio: AudioContext | undefined;

function ring() {
  if (isMuted) return;
  audio ??= new AudioContext();
  audio.resume();
  const at = audio.currentTime;
  const tone = new OscillatorNode(audio, { frequency: 660 });
  const volume = new GainNode(audio);
  tone.frequency.setValueAtTime(880, at + 0.1);
  volume.gain.setValueAtTime(0.1, at).exponentialRampToValueAtTime(0.001, at + 0.4);
  tone.connect(volume).connect(audio.destination);
  tone.start(at);
  tone.stop(at + 0.4);
}

const iconButton = (ariaLabel: string, shape: string, onclick: (event: Event) => void) =>
  element("button", { type: "button", className: "round", ariaLabel, onclick }, icon(shape));

function soundButton() {
  const draw = () => {
    const waves = "M10.5 6a2.9 2.9 0 0 1 0 4M12.3 4.2a5.4 5.4 0 0 1 0 7.6";
    button.replaceChildren(icon(SPEAKER + (isMuted ? "M11 6.3l3.4 3.4m0-3.4L11 9.7" : waves)));
    button.ariaPressed = `${!isMuted}`;
  };
  const button = iconButton(words.sound, "", () => {
    isMuted = !isMuted;
    stored("localStorage", MUTE_KEY, isMuted ? "1" : "");
    draw();
  });
  isMuted = !!stored("localStorage", MUTE_KEY);
  draw();
  return button;
}

/** Returns who has answered in the conversation that is going on. */
function presentAgent() {
  const { messages = [], is_waiting } = view.chat?.state ?? {};
  const last = messages.findLast(({ author, is_last }) => author || is_last);
  return last?.is_last || is_waiting ? null : last?.author;
}

function heading() {
  const { title = words.chat, logo, state } = view.chat ?? {};
  const agent = presentAgent();
  const at = state?.away?.next_opening;
  const detail = at ? words.back(times.day(at), times.clock(at)) : agent && title;
  const name = agent ?? title;
  const avatar = () =>
    logo ? element("img", { src: logo, alt: "" }) : state?.away ? icon(MOON) : [...name][0];
  const build = () =>
    element(
      "div",
      { className: "heading" },
      element("span", { className: "avatar", ariaHidden: "true" }, avatar()),
      element("div", {}, element("h1", {}, name), detail && element("p", {}, detail)),
    );
  return { key: `${name} ${detail} ${logo} ${!state?.away}`, build };
}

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
  const title = element("div");
  const close = iconButton(words.close, "m4 4 8 8m0-8-8 8", () => tellPage("close"));
  const header = element("header", {}, title, soundButton(), close);
  const log = element("div", { role: "log", ariaLabel: words.chat });
  const below = element("div", { ariaLive: "polite" });
  const scroller = element("div", { className: "scroller", tabIndex: 0 }, log, below);
  const status = element("p", { role: "status" });
  const { field, picker, attach, lengthNotice, footer } = composer();
  const help = helpCentre(closeOnEscape);
  const main = element("main", {}, header, help.tabs, scroller, status, lengthNotice, footer);
  const setTitle = list(title);
  const setLog = list(log);
  const setBelow = list(below);
  let isAtEnd = true;

  function scroll() {
    if (!isAtEnd) return;
    // The opening hours must not push the question for an address out of sight.
    const first = below.querySelector("form") && (below.firstElementChild as HTMLElement);
    scroller.scrollTop = first ? first.offsetTop - END_DISTANCE_PX : scroller.scrollHeight;
  }

  function draw() {
    const { chat, notice, unsent } = view;
    if (chat) {
      document.body.style.setProperty("--brand", chat.style.color);
      document.body.style.setProperty("--on-brand", chat.style.text_color);
    }
    const { key, build } = heading();
    const count = scroller.textContent?.length;
    setTitle([[key, build]]);
    help.draw();
    main.className = view.showsHelp ? "help" : "";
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
  addEventListener("focus", () => {
    if (document.activeElement === document.body) field.focus();
  });
  document.body.append(main);
  if (document.hasFocus()) field.focus();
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
