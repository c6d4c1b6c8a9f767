// Finds what an e-mail quotes, so that it can be folded. Rules skip the same, by quotations.rs.

export interface Part {
  text: string;
  isQuoted: boolean;
}

/** A shorter quotation between the sender's own lines is the question that they answer. */
const INLINE_LINES_MAX = 4;
const FROM =
  /^\*?(from|von|de|da|van|från|fra|kimden|dari|daripada|từ|จาก|от|من|发件人|寄件者|寄件人|差出人|보낸 사람)\s?[:：]/i;
const HEADER = /^\*?[\p{L}\p{M}\s]{1,20}[:：]/u;
const RULE = /^(_{8,}|-{2,}[^-]+-{2,})$/;
const FORWARD = /forward|weitergeleitet|reenviad|transféré|encaminhad|转发|転送/i;

/** Returns the line at which Outlook's header begins the earlier mail, or the number of lines. */
function findHeader(lines: string[]) {
  for (const [index, line] of lines.entries()) {
    const next = FROM.test(line) ? lines.slice(index + 1, index + 4) : [];
    if (next.length < 3 || !next.every((line) => HEADER.test(line))) continue;
    const before = lines.slice(0, index).findLastIndex((line) => line.trim());
    const previous = lines[before]?.trim() ?? "";
    if (FORWARD.test(previous) && (RULE.test(previous) || previous.endsWith(":"))) break;
    return RULE.test(previous) ? before : index;
  }
  return lines.length;
}

/** Returns where a quotation's introduction begins, such as "On Monday, Ana wrote:". It has a time or an address. */
function findIntroduction(lines: string[], quotation: number) {
  const last = lines[quotation - 1]?.trim() ? quotation - 1 : quotation - 2;
  const line = lines[last]?.trim() ?? "";
  const wrapped = lines[last - 1] ?? "";
  if (!/[:：]$/.test(line)) return quotation;
  if (/\d:\d\d/.test(line)) return last;
  if (/\d:\d\d/.test(wrapped) && !lines[last - 2]?.trim()) return last - 1;
  return line.includes("@") ? last : quotation;
}

export function splitQuotations(text: string): Part[] {
  const lines = text.split("\n");
  const end = findHeader(lines);
  const folded = lines.map((_, index) => index >= end);
  const lastOwn = lines.slice(0, end).findLastIndex((line) => line.trim() && !line.startsWith(">"));
  for (let start = 0; start < end; start++) {
    if (!lines[start]?.startsWith(">")) continue;
    let stop = start;
    while (stop < end && lines[stop]?.startsWith(">")) stop++;
    if (stop > lastOwn || stop - start > INLINE_LINES_MAX)
      folded.fill(true, findIntroduction(lines, start), stop);
    start = stop;
  }
  const parts: Part[] = [];
  for (const [index, line] of lines.entries()) {
    const last = parts.at(-1);
    const isQuoted = Boolean(folded[index]);
    if (last && (last.isQuoted === isQuoted || !line.trim())) last.text += `\n${line}`;
    else parts.push({ text: line, isQuoted });
  }
  if (parts.every((part) => part.isQuoted)) return [{ text, isQuoted: false }];
  return parts.map((part) => ({ ...part, text: part.text.trimEnd() }));
}

/** Returns a mail's own words for a line of preview, or all of it if it has none. */
export function withoutQuotations(text: string) {
  const open = splitQuotations(text).filter((part) => !part.isQuoted);
  const lines = open.flatMap((part) => part.text.split("\n"));
  return lines.filter((line) => line.trim() && !line.startsWith(">")).join(" ") || text;
}
