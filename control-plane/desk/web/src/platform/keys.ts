/**
 * Whether a key belongs to an input method. Safari ends the composition before the Enter that
 * confirms it, so only the key code tells (WebKit bug 165004).
 */
export const isComposing = (event: KeyboardEvent) => event.isComposing || event.keyCode === 229;

export const isEnter = (event: KeyboardEvent) => event.key === "Enter" && !isComposing(event);

/** The character of a key. On a layout that is not Latin, that of the same key on a US keyboard. */
export function latinKey({ key, code, shiftKey }: KeyboardEvent) {
  if (/^[ -~]+$/.test(key) && key !== "Dead") return key.length > 1 ? key : key.toLowerCase();
  if (code === "Slash") return shiftKey ? "?" : "/";
  return /^Key(.)$/.exec(code)?.[1]?.toLowerCase() ?? key;
}
