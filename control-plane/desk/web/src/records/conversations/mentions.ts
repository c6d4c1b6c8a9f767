// A mention is `@` and a colleague's name, anywhere in a note's text.

interface Person {
  id: string;
  name: string;
}

/** Returns a text's parts, of which every second one is a mention of one of the names. */
export function splitAtMentions(text: string, names: string[]): string[] {
  const patterns = names
    .filter(Boolean)
    .sort((left, right) => right.length - left.length)
    .map((name) => name.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&"));
  if (patterns.length === 0) return [text];
  // Neither part of an e-mail address, nor the start of a longer name. Chinese and Thai have no spaces.
  const letter = "[\\d\\p{sc=Latin}\\p{sc=Cyrillic}\\p{sc=Greek}]";
  return text.split(new RegExp(`(?<!${letter})(@(?:${patterns.join("|")}))(?!${letter})`, "u"));
}

/** Returns the ids of those whom a text mentions. */
export function findMentions(text: string, people: Person[]): string[] {
  const names = people.map(({ name }) => name);
  const found = splitAtMentions(text, names).filter((_, index) => index % 2);
  return people.filter(({ name }) => found.includes(`@${name}`)).map(({ id }) => id);
}

/** Returns the `@` or `/` that begins the words before the caret, with those words. */
export function findTrigger(text: string, caret: number) {
  // Chinese and Japanese input methods write these for "/". After a word, they are punctuation.
  const typed = text.slice(0, caret).replace(/(?<=^|[\s，。])[、・]|／/g, "/");
  const [, key, words = ""] =
    /(?:^|[\s\p{sc=Han}，。])([@/])((?:[^\s@/][^\n@/]{0,39})?)$/u.exec(typed) ?? [];
  return key ? { key, words, start: caret - words.length - 1 } : undefined;
}
