// Translates a text that desk has written in English, by finding the templates that it was made from.
// The text may join several messages, and what fits no template stays. This is a file of its own,
// which loads on demand.

/** Returns the label of a key or of a path, such as `steps[0].after_s`. A subject with an empty one is left out. */
export type Labeller = (key: string, isSubject?: boolean) => string | undefined;
export type Translate = (text: string, labelOf?: Labeller) => string;

interface Reading {
  text: string;
  /** How many of the English characters a template explains. */
  score: number;
}

const PLACEHOLDER = /\{(\d)\}/;
const SEPARATOR = /[:;,] /g;
/** A field or a column's heading, which a message such as "must be a number" follows. */
const SUBJECT = /^(?!\d)\S*[^\s:;,](?: \S*[^\s:;,]){0,2}$/;
/** A key in backticks becomes its label, and a value in quotes is never translated. */
const TRANSLATION_PART = /`([^`]+)`|([“„«「"]\s?)?\{(\d)\}/g;
/** A template such as "{0} to {1}" would fit many sentences, so it takes only numbers and dates. */
const GENERIC = /^\{\d\} \w{1,4} \{\d\}$/;
const RIGHT_TO_LEFT = /[\u0590-\u08ff]/;
/** Bounds the work for a line with many separators. */
const READINGS_MAX = 400;

function compile([english, translation]: [string, string]) {
  const parts = english.split(PLACEHOLDER);
  const literals = parts.filter((_, index) => index % 2 === 0);
  const value = GENERIC.test(english) ? "[^\\s\\d]*\\d\\S*" : ".*?";
  const source = parts.map((part, index) =>
    index % 2 ? `(?<v${part}>${value})` : part.replace(/[$()*+.?[\\\]^{|}]/g, "\\$&"),
  );
  const takesSubject = /^[a-z]/.test(english) && !/^\S+( \{0\})?$/.test(english);
  const subject = takesSubject ? "(?:(?<subject>.+?) )??" : "";
  return { literals, translation, source: `^${subject}${source.join("")}$` };
}

export function createTranslator(catalogue: Record<string, string>, language: string): Translate {
  const templates = Object.entries(catalogue).map(compile);
  const isUnspaced = ["ja", "zh"].includes(language);
  const punctuate = (mark: string) =>
    (isUnspaced && { ": ": "：", "; ": "；", ", ": language === "ja" ? "、" : "，" }[mark]) || mark;
  const lookUp = (text: string) => (Object.hasOwn(catalogue, text) ? catalogue[text] : undefined);

  function translateLine(line: string, labelOf: Labeller) {
    const candidates = templates.filter(({ literals }) =>
      literals.every((it) => line.includes(it)),
    );
    const readings = new Map<string, Reading>();
    const nameOf = (path: string) =>
      labelOf(path, true) ?? lookUp(path.split(".").at(-1) ?? "") ?? path;

    function apply({ literals, translation, source }: (typeof templates)[0], text: string) {
      const match = literals.every((it) => text.includes(it)) && new RegExp(source).exec(text);
      if (!match) return [];
      const { subject, ...values } = match.groups ?? {};
      if (subject && !SUBJECT.test(subject)) return [];
      // Of two readings with the same words, the better one has its separators in the template.
      const count = (parts: string[]) => parts.filter((it) => /[:;] /.test(it)).length;
      const enclosed = Object.values(values).filter((it) => !text.endsWith(it));
      let score = literals.join("").length + count(literals) - count(enclosed);
      const filled = translation.replace(TRANSLATION_PART, (_, key, quote = "", index) => {
        if (key) {
          const name = key.replace(PLACEHOLDER, (_: string, at: string) => values[`v${at}`]);
          const label = labelOf(name);
          return label ? `“${label}”` : name;
        }
        const value = values[`v${index}`] ?? "";
        const inner = quote || /^".*"$/.test(value) ? { text: value, score: 0 } : read(value);
        score += inner.score;
        return quote + (RIGHT_TO_LEFT.test(translation) ? `\u2068${inner.text}\u2069` : inner.text);
      });
      const label = subject && subject !== "it" && nameOf(subject);
      return { text: label ? label + punctuate(": ") + filled : filled, score };
    }

    function split(text: string, { 0: mark, index = 0 }: RegExpMatchArray) {
      const head = text.slice(0, index);
      const word = mark === ": " && !head.includes(" ") ? nameOf(head) : head;
      const left = word === head ? read(head) : { text: word, score: head.length };
      const right = read(text.slice(index + mark.length));
      const score = left.score + right.score;
      const joined = left.text ? left.text + punctuate(mark) + right.text : right.text;
      const isList = mark === ", " && right.score === 0;
      return score > 0 && !isList ? { text: joined, score: score + mark.length } : [];
    }

    /** A single word may be somebody's name for a queue, so it stays. */
    function read(text: string): Reading {
      let best = readings.get(text);
      if (best) return best;
      best = { text, score: 0 };
      if (!text.includes(" ") || readings.size >= READINGS_MAX) return best;
      readings.set(text, best);
      const whole = candidates.flatMap((template) => apply(template, text));
      const joined = [...text.matchAll(SEPARATOR)].flatMap((mark) => split(text, mark));
      for (const reading of [...joined, ...whole]) if (reading.score > best.score) best = reading;
      readings.set(text, best);
      return best;
    }

    return line.includes(" ") ? read(line).text : (lookUp(line) ?? line);
  }

  return (text, labelOf = () => undefined) =>
    text.replace(/.+/g, (line) => translateLine(line, labelOf));
}

export async function load(language: string) {
  const response = await fetch(`/catalogues/${language}.json`);
  return createTranslator(await response.json(), language);
}
