/** Turns "January renewals" into a name that URLs and files can have. A strict one has no dots or underscores. */
export function toName(text: string, isStrict = false): string {
  if (!isStrict && /^[\w.-]*$/.test(text)) return text;
  return text
    .normalize("NFKD")
    .replace(/\p{M}/gu, "")
    .trim()
    .toLowerCase()
    .replace(isStrict ? /[^\p{L}\d]+/gu : /[^\p{L}\d._]+/gu, "-")
    .replace(/^-|-$/g, "");
}
