// Makes the ids that URLs, files and the mesh use from names in any script.
const SLUG_CHARS_MAX = 32;

/** FNV-1a, in eight hexadecimal digits. */
const hashOf = (text: string) =>
  new TextEncoder()
    .encode(text)
    .reduce((hash, byte) => Math.imul(hash ^ byte, 0x01000193) >>> 0, 0x811c9dc5)
    .toString(16)
    .padStart(8, "0");

/** A hash stands for the letters that an id cannot have, and follows `kind` if no other is left. */
export function slugOf(name: string, kind: string, charsMax = SLUG_CHARS_MAX): string {
  const folded = name
    .normalize("NFKD")
    .toLowerCase()
    .replace(/[\p{M}'’]/gu, "")
    .replaceAll("ß", "ss");
  const latin = folded.match(/[a-z\d]+/g)?.join("-") ?? "";
  const slug = latin.slice(0, charsMax).replace(/-$/, "");
  return slug && !/(?![a-z])\p{L}/u.test(folded) ? slug : `${slug || kind}-${hashOf(name)}`;
}

export const isId = (text: string) => /^\w([\w.-]{0,54}\w)?$/.test(text);

/** A name that can be an id stays as it is. The id of a menu is an RFC 1123 label. */
export function freeId(name: string, kind: string, isTaken: (id: string) => boolean): string {
  const base = kind !== "menu" && isId(name) ? name : slugOf(name, kind);
  let id = base;
  for (let number = 2; isTaken(id); number++) id = `${base}-${number}`;
  return id;
}
