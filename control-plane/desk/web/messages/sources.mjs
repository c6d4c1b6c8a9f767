// Finds the English messages in the Rust sources that a page or an e-mail can show.
import { readdirSync, readFileSync, statSync } from "node:fs";

export const FOLDER = "control-plane/desk/web/messages";

/** desk, and the code that checks its queues, calendars, menus and workbooks. */
const ROOTS = [
  "control-plane/core/src/check.rs",
  "control-plane/core/src/command/menu.rs",
  "control-plane/core/src/object/centre.rs",
  "control-plane/core/src/object/screening.rs",
  "control-plane/desk",
  "control-plane/formats/src/hours.rs",
  "control-plane/formats/src/json.rs",
  "control-plane/src/api/telephony/confinement.rs",
  "proto/numbers/src",
  "proto/src/calendar",
  "proto/src/e164.rs",
  "proto/src/hours.rs",
  "proto/src/menu.rs",
  "proto/src/spelling.rs",
  "proto/workbook/src",
];

/** A comment, a raw string, a string, a character, the start of a call, or a parenthesis. */
const TOKEN =
  /\/\/.*|\br(#*)"[\s\S]*?"\1|"((?:[^"\\]|\\[\s\S])*)"|'(?:[^'\\]|\\.)'|(\w+!?)\s*\(|[()]/g;
const WRAPPERS = ["", "format!", "Some", "Ok", "Err"];
/** Their texts go to logs, to the OpenAPI document or into keys, or are lists of words. */
const OTHER_CALLS = `warn! info! debug! error! println! eprintln! describe_counter! describe_gauge!
  describe_histogram! route raw_route webhook allow expect serde command periodic backfill lock hash
  thread_hash digest meta take add_at seal open open_bytes run all words header contains mentions
  split_once replace audit commit json! not_found`.split(/\s+/);
const SQL =
  /\b(SELECT|INSERT|UPDATE|DELETE|WHERE|AND|FROM|JOIN|OR|IS|IN|LIKE|ORDER|CASE|PRAGMA|CREATE|AS|DESC|NOTIFY|BEGIN|RETURNING)\b|\$\d/;
const MARKUP_OR_ROUTE = /<[a-z!/][^@]*>|^<[A-Za-z]|<[A-Z]\w+ |^(GET|HEAD|POST|PUT|PATCH) |-src /;

/** Headings in several languages, and keys such as `mailbox_lease {0}`. */
const WORD_LIST_OR_KEY = /^[\p{L} ]*[^\p{ASCII}][\p{L} ]*$|^[a-z]+_[a-z]+ \{0\}$/u;

/** @param {string} name */
const readList = (name) =>
  readFileSync(`${FOLDER}/${name}`, "utf8")
    .split("\n")
    .filter((line) => line && !line.startsWith("# "));

/**
 * @param {string} path
 * @returns {string[]}
 */
function filesIn(path) {
  if (/\/(tests|fuzz|web|target)$|tests\.rs$/.test(path)) return [];
  if (!statSync(path).isDirectory()) return path.endsWith(".rs") ? [path] : [];
  return readdirSync(path).flatMap((name) => filesIn(`${path}/${name}`));
}

/**
 * Numbers the placeholders of a format string.
 * @param {string} literal
 */
function toTemplate(literal) {
  let count = 0;
  return literal
    .replace(/\\\n\s*/g, "")
    .replace(/\\(.)/g, (_, letter) => (letter === "n" ? "\n" : letter))
    .replace(/\{\{|\}\}|\{(\w*)(?::[^}]*)?\}/g, (all, name) =>
      name === undefined ? all.slice(1) : /^\d$/.test(name) ? `{${name}}` : `{${count++}}`,
    )
    .replace(/^[\s,;]+|[\s:]+$/g, "");
}

/** @param {string} source */
function* messagesIn(source) {
  const code = source.split(/#\[cfg\(test\)\]\nmod \w+ \{/)[0] ?? "";
  /** @type {string[]} */
  const calls = [];
  for (const { 0: token, 2: literal, 3: name, index = 0 } of code.matchAll(TOKEN)) {
    if (name || token === "(") calls.push(name ?? "");
    else if (token === ")") calls.pop();
    if (literal === undefined) continue;
    const call = calls.findLast((it) => !WRAPPERS.includes(it)) ?? "";
    const before = code.slice(Math.max(0, index - 40), index);
    if (OTHER_CALLS.includes(call) || /summary =\s*$/.test(before)) continue;
    const text = toTemplate(literal);
    const isSubject = /\bcheck\(\s*$/.test(before);
    const hasWords = /[a-z]{2}/.test(text) && /[\w}:] [\w{"]|^[A-Z][a-z]+, |, or /.test(text);
    const isOther = [SQL, MARKUP_OR_ROUTE, WORD_LIST_OR_KEY].some((it) => it.test(text));
    if ((hasWords || isSubject) && !isOther) yield text;
  }
}

/** Returns the file of each message. */
export function findMessages() {
  const exempt = readList("exempt.txt").map((line) => line.split(/: (.*)/));
  /** @type {Map<string, string>} */
  const found = new Map();
  for (const file of ROOTS.flatMap(filesIn)) {
    const own = exempt.filter(([path = ""]) => file.includes(path));
    for (const text of messagesIn(readFileSync(file, "utf8")))
      if (!own.some(([, start = ""]) => text.startsWith(start))) found.set(text, file);
  }
  for (const text of readList("others.txt")) found.set(text, "others.txt");
  return found;
}
