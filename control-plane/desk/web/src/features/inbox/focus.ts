// When the composer's text field takes the focus.
import { Store } from "ui";

export const EDITOR_ID = "composer-text";

/** Whether the user's last input was a shortcut. The next may be one too, and must not be typed. */
export const isUsingShortcuts = new Store(false);

export const focusEditor = () => document.getElementById(EDITOR_ID)?.focus();

/** Focuses it unless the user is busy elsewhere, or a phone's keyboard would cover the messages. */
export function offerEditor() {
  const isBusy = isUsingShortcuts.value || document.activeElement?.matches("input, textarea");
  if (!isBusy && !matchMedia("(pointer: coarse)").matches) focusEditor();
}
