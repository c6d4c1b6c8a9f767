const SLUG_CHARS_MAX = 50;

/** FNV-1a, in eight hexadecimal digits. */
const hashOf = (text: string) =>
  new TextEncoder()
    .encode(text)
    .reduce((hash, byte) => Math.imul(hash ^ byte, 0x01000193) >>> 0, 0x811c9dc5)
    .toString(16)
    .padStart(8, "0");

/** Makes an article's name from its title. A hash stands for the letters that a name cannot have. */
export function slugOf(title: string): string {
  const folded = title
    .normalize("NFKD")
    .toLowerCase()
    .replace(/[\p{M}'’]/gu, "")
    .replaceAll("ß", "ss");
  const latin = folded.match(/[a-z\d]+/g)?.join("-") ?? "";
  const slug = latin.slice(0, SLUG_CHARS_MAX).replace(/-$/, "");
  if (!slug) return hashOf(title);
  return /(?![a-z])\p{L}/u.test(folded) ? `${slug}-${hashOf(title)}` : slug;
}
