// The first screen: the help centre, which desk renders for a frame, and the button that leads to the chat.

import { BUBBLE, element, icon } from "./dom";
import { availability } from "./header";
import { language, update, view } from "./session";
import { words } from "./words";

export function firstScreen(onKey: (event: KeyboardEvent) => void) {
  const count = element("span");
  const onclick = () => {
    update({ showsHelp: false });
    document.querySelector<HTMLElement>("footer textarea")?.focus();
  };
  const properties = { className: "solid wide", onclick };
  const button = element("button", properties, icon(BUBBLE), words.chatWithUs, count);
  const status = element("small");
  const footer = element("nav", {}, button, status);
  const frame = element("iframe", {
    title: words.help,
    onload() {
      const page = frame.contentDocument;
      page?.addEventListener("keydown", onKey);
      // An article needs the greeting's room.
      document.body.className = page?.getElementById("first-screen") ? "" : "reading";
    },
  });

  function draw() {
    const { chat, showsHelp } = view;
    const unread = chat?.state.messages.filter((it) => it.is_unread).length;
    count.textContent = `${unread || ""}`;
    button.ariaLabel = unread ? `${words.chatWithUs}. ${words.news}: ${unread}` : null;
    status.textContent = availability();
    status.className = chat?.state.away ? "away" : "";
    if (!showsHelp || frame.src) return;
    frame.src = `/help?${new URLSearchParams({ embedded: "1", language })}`;
    footer.before(frame);
  }

  return { footer, button, draw };
}
