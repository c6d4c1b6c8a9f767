// The help centre, which desk renders for a frame, and the buttons that switch to it and back.

import { element } from "./dom";
import { language, update, view } from "./session";
import { words } from "./words";

export function helpCentre(onKey: (event: KeyboardEvent) => void) {
  const tab = (name: string, showsHelp: boolean, note?: Element) =>
    element("button", { onclick: () => update({ showsHelp }) }, name, note);
  const count = element("span", { className: "solid" });
  const chatTab = tab(words.chat, false, count);
  const helpTab = tab(words.help, true);
  const tabs = element("nav", {}, chatTab, helpTab);
  const frame = element("iframe", {
    title: words.help,
    onload: () => frame.contentDocument?.addEventListener("keydown", onKey),
  });

  function draw() {
    const { chat, showsHelp } = view;
    const unread = showsHelp && chat?.state.messages.filter((it) => it.is_unread).length;
    tabs.hidden = !chat?.help_centre && !showsHelp;
    count.textContent = `${unread || ""}`;
    chatTab.ariaLabel = unread ? `${words.chat}. ${words.news}: ${unread}` : null;
    chatTab.ariaCurrent = `${!showsHelp}`;
    helpTab.ariaCurrent = `${showsHelp}`;
    if (!showsHelp || frame.src) return;
    frame.src = `/help?${new URLSearchParams({ embedded: "1", language })}`;
    tabs.after(frame);
  }

  return { tabs, draw };
}
