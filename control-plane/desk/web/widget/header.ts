// The frame's header: who answers and when, and the buttons for the first screen, the sound and closing.

import { element, icon, iconButton, list, stored } from "./dom";
import { tellPage, times, update, view } from "./session";
import { words } from "./words";

const MUTE_KEY = "voxmesh-chat-muted";
const SPEAKER = "M2.5 6.2h2.2L8 3.4v9.2L4.7 9.8H2.5z";
const MOON = "M13.4 9.6A5.8 5.8 0 0 1 6.4 2.6a5.8 5.8 0 1 0 7 7z";

let isMuted = false;
let audio: AudioContext | undefined;

export function ring() {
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

/** Returns what a new chat can expect, if that is known. */
export function availability() {
  const { away, wait_minutes, is_ongoing } = view.chat?.state ?? {};
  const at = away?.next_opening;
  if (at) return words.back(times.day(at), times.clock(at));
  if (away) return away.is_closed ? words.closed : words.nobody;
  return wait_minutes && !is_ongoing ? words.usualReply(times.minutes(wait_minutes)) : "";
}

/** Scripts without capitals get one character. */
const initials = (name: string) =>
  name
    .match(/(?<!\S)\p{Lu}/gu)
    ?.slice(0, 2)
    .join("") ?? [...name][0];

export function header() {
  const back = iconButton(words.help, "M9.5 4.5 6 8l3.5 3.5", () => {
    update({ showsHelp: true });
    document.querySelector("iframe")?.focus();
  });
  back.classList.add("back");
  const heading = element("div");
  const setHeading = list(heading);
  const sound = soundButton();
  const close = iconButton(words.close, "m4 4 8 8m0-8-8 8", () => tellPage("close"));

  function draw() {
    const { chat, showsHelp } = view;
    const { title = words.chat, logo } = chat ?? {};
    const agent = !showsHelp && presentAgent();
    const name = agent || title;
    const detail = !showsHelp && (agent ? title : availability());
    const isAway = !showsHelp && !!chat?.state.away;
    const avatar = () =>
      logo ? element("img", { src: logo, alt: "" }) : isAway ? icon(MOON) : initials(name);
    const build = () =>
      element(
        "div",
        { className: "heading" },
        element("span", { className: "avatar", ariaHidden: "true" }, avatar()),
        element("div", {}, element("h1", {}, name), detail && element("p", {}, detail)),
      );
    setHeading([[`${name} ${detail} ${logo} ${isAway}`, build]]);
    back.hidden = showsHelp || !chat?.help_centre;
    sound.hidden = showsHelp;
  }

  const greeting = element("h2", {}, words.greeting);
  return { element: element("header", {}, back, heading, sound, close, greeting), draw };
}
