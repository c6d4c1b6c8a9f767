// Single keys for the daily work. Each presses a control of the page, so it can do nothing that a click cannot.
import { useEffect } from "preact/hooks";
import { Dialog, dialog } from "ui";
import { shortcutSetting } from "../../platform/access/account";
import { isComposing, latinKey } from "../../platform/keys";
import { t } from "../../platform/language";
import { focusEditor, isUsingShortcuts } from "./focus";
import { selection } from "./selection";

/** After a character that is no shortcut, the user is taken to be typing outside a field for so long. */
const TYPING_MS = 1000;
const PAUSE_MS = 500;
const ROW = ".inbox a.item[href^='/conversations']";

let typedAt = Number.NEGATIVE_INFINITY;

const findAll = (selector: string) => [...document.querySelectorAll<HTMLElement>(selector)];

/** The bar of the selection comes before the conversation, and so has the key while it is shown. */
function press(selector: string) {
  const control = findAll(selector).find((each) => each.offsetParent);
  control?.focus();
  control?.click();
}

function findRow() {
  const rows = findAll(ROW);
  const focused = rows.find((row) => row.parentElement?.contains(document.activeElement));
  return focused ?? rows.find((row) => row.ariaCurrent);
}

/** While rows are selected, it moves only the focus. */
function move(step: number) {
  const rows = findAll(ROW);
  const current = findRow();
  const row = rows[current ? rows.indexOf(current) + step : 0];
  row?.focus();
  if (selection.value.length === 0) row?.click();
}

function select() {
  const row = findRow() ?? findAll(ROW)[0];
  row?.focus();
  row?.parentElement?.querySelector("input")?.click();
}

function write(mode: string) {
  isUsingShortcuts.set(false);
  press(`.modes [name=${mode}]`);
  if (findAll(`.modes [name=${mode}]`)[0]) focusEditor();
}

/** In a note, the key may begin a word that is typed outside the field, so it counts only before a pause. */
function reply() {
  if (!document.querySelector(".composer.note")) return write("reply");
  const at = performance.now();
  typedAt = at;
  setTimeout(() => typedAt === at && isUsingShortcuts.value && write("reply"), PAUSE_MS);
}

const SHORTCUTS: Record<string, [string, () => void]> = {
  j: [t("Next conversation"), () => move(1)],
  k: [t("Previous conversation"), () => move(-1)],
  r: [t("Reply"), reply],
  n: [t("Internal note"), () => write("note")],
  a: [t("Take"), () => press(".take")],
  s: [t("Snooze"), () => press(".snooze > button")],
  e: [t("Resolve"), () => press(".resolve")],
  x: [t("Select"), select],
  "/": [t("Search"), () => findAll(".button.search")[0]?.click()],
  "?": [t("Keyboard shortcuts"), showShortcuts],
  Escape: [t("Leave the text field, or clear the selection"), () => press(".deselect")],
};

export function showShortcuts() {
  const rows = Object.entries(SHORTCUTS).map(([key, [title]]) => [key, title]);
  dialog.set(
    <Dialog title={t("Keyboard shortcuts")}>
      <dl class="details padded shortcuts">
        {[...rows, ["Ctrl Enter", t("Send")]].map(([key, title]) => (
          <div key={key}>
            <dt>
              <kbd>{key}</kbd>
            </dt>
            <dd>{title}</dd>
          </div>
        ))}
      </dl>
    </Dialog>,
  );
}

function handleKey(event: KeyboardEvent) {
  const key = latinKey(event);
  isUsingShortcuts.set(false);
  // Some layouts need AltGr for `/`, which Windows reports as Ctrl and Alt.
  const hasModifier =
    (event.ctrlKey || event.metaKey || event.altKey) && !event.getModifierState("AltGraph");
  if (hasModifier || isComposing(event) || dialog.value) return;
  const target = event.target as Element;
  if (target.closest("input:not([type=checkbox]), textarea, select, .dropdown:has(.menu)")) return;
  const isCapital = event.shiftKey && /^[a-z]$/.test(key);
  const isTyping = key.length === 1 && event.timeStamp - typedAt < TYPING_MS;
  const run = !isCapital && !isTyping && shortcutSetting.value.isOn && SHORTCUTS[key]?.[1];
  if (!run) {
    if (isTyping || /^\S$/.test(key)) typedAt = event.timeStamp;
    return;
  }
  if (key.length === 1) event.preventDefault();
  isUsingShortcuts.set(true);
  // A key that is held would resolve one conversation after another.
  if (!event.repeat || "jk".includes(key)) run();
}

export function useShortcuts() {
  useEffect(() => {
    const leaving = new AbortController();
    const { signal } = leaving;
    // Before an open menu has closed itself at the same key.
    addEventListener("keydown", handleKey, { signal, capture: true });
    addEventListener("pointerdown", () => isUsingShortcuts.set(false), { signal });
    return () => leaving.abort();
  }, []);
}
