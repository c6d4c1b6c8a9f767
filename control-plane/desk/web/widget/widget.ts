// The script that a website embeds. It adds a button, and the chat in a frame when that is first opened.
// Styles are set by the CSSOM, which the website's content security policy allows.

import { pickWords } from "./words";

const script = document.currentScript;
// An <img name="currentScript"> in the website's user content would otherwise choose the origin.
if (!(script instanceof HTMLScriptElement)) throw new Error("widget.js needs a classic script tag");
const { origin } = new URL(script.src);
const { channel = "", token, language: wanted = document.documentElement.lang } = script.dataset;
const language = wanted && wanted !== "auto" ? wanted : navigator.language;
const words = pickWords(language);
const isLeft = script.dataset.side ? script.dataset.side === "left" : document.dir === "rtl";
const side = isLeft ? "left" : "right";
const key = `voxmesh-chat:${origin}/${channel}`;

/** Browsers may refuse storage. The conversation then lasts as long as the page. */
function stored(area: "localStorage" | "sessionStorage", value?: string): string | null {
  try {
    if (value !== undefined) window[area].setItem(key, value);
    return window[area].getItem(key);
  } catch {
    return value ?? null;
  }
}

function newSecret(): string {
  const bytes = [...crypto.getRandomValues(new Uint8Array(16))];
  return bytes.map((byte) => byte.toString(16).padStart(2, "0")).join("");
}

const button = document.createElement("button");
const icon = document.createElementNS("http://www.w3.org/2000/svg", "svg");
const path = icon.appendChild(document.createElementNS("http://www.w3.org/2000/svg", "path"));
let frame: HTMLIFrameElement | undefined;
let isOpen = false;

function load(): HTMLIFrameElement {
  // It is stored only once the visitor opens the chat, and in the website's own storage.
  const secret = token || stored("localStorage") || stored("localStorage", newSecret()) || "";
  const created = document.createElement("iframe");
  created.title = words.chat;
  created.src = `${origin}/chat/${encodeURIComponent(channel)}#${new URLSearchParams({ secret, language })}`;
  created.style.cssText = `position:fixed;${side}:16px;bottom:84px;z-index:2147483000;width:min(380px,100vw - 32px);
    height:min(600px,100dvh - 100px);border:1px solid #8884;border-radius:12px;box-shadow:0 12px 32px #0003`;
  return document.body.appendChild(created);
}

function show(wanted: boolean, hasNews = false) {
  isOpen = wanted;
  if (wanted || stored("sessionStorage")) {
    frame ??= load();
    frame.style.display = wanted ? "block" : "none";
    stored("sessionStorage", wanted ? "open" : "closed");
  }
  path.setAttribute("d", wanted ? "m6 6 12 12M18 6 6 18" : "M5 5h14v11H11l-4 4v-4H5z");
  button.ariaLabel = wanted ? words.close : hasNews ? words.news : words.chat;
  button.ariaExpanded = `${wanted}`;
  button.style.boxShadow = hasNews ? "0 0 0 4px #dc3a43" : "0 4px 12px #0004";
}

icon.setAttribute("viewBox", "0 0 24 24");
icon.style.cssText =
  "width:28px;height:28px;fill:none;stroke:#fff;stroke-width:2;stroke-linejoin:round;stroke-linecap:round";
button.type = "button";
button.id = "voxmesh-chat";
button.style.cssText = `position:fixed;${side}:16px;bottom:16px;z-index:2147483000;display:grid;place-items:center;
  width:56px;height:56px;padding:0;border:0;border-radius:50%;background:#3b55d9;cursor:pointer`;
button.append(icon);
button.addEventListener("click", () => {
  show(!isOpen);
  if (isOpen) frame?.focus();
});
addEventListener("message", ({ source, origin: sender, data }) => {
  if (source !== frame?.contentWindow || sender !== origin) return;
  if (data === "news" && !isOpen) show(false, true);
  if (data === "close") {
    show(false);
    button.focus();
  }
});

function start() {
  document.body.append(button);
  show(stored("sessionStorage") === "open");
}

if (document.readyState === "loading") addEventListener("DOMContentLoaded", start);
else start();
