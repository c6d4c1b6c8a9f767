// Strangers' text, made safe to show and to paste.

// Control, format (which includes bidi), surrogate and separator characters, except line feeds.
const INVISIBLE = /(?!\n)[\p{Cc}\p{Cf}\p{Cs}\p{Zl}\p{Zp}]/gu;

/** Spells out the characters that could hide or reorder text, as in `<U+202E>`. */
export function visible(text: string): string {
  return text.replace(INVISIBLE, (character) => {
    const code = character.codePointAt(0) ?? 0;
    return `<U+${code.toString(16).toUpperCase().padStart(4, "0")}>`;
  });
}

/** Quotes one argument so that POSIX shells and fish read it as that text. */
export function quote(argument: string): string {
  if (/^[\w+][\w+@:.,/=-]*$/.test(argument)) return argument;
  const line = visible(argument).replaceAll("\n", "<U+000A>");
  // Fish reads escapes inside single quotes, so backslashes go outside them too.
  return `'${line.replace(/['\\]/g, "'\\$&'")}'`;
}

/** Builds a command line in which every interpolated value is quoted, and none can be an option. */
export function shell(parts: TemplateStringsArray, ...values: string[]): string {
  const argument = (value: string) => (value.startsWith("-") ? "-- " : "") + quote(value);
  return String.raw({ raw: parts }, ...values.map(argument));
}
