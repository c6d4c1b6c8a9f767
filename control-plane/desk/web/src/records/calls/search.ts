// What was searched for. It stays out of the address, and so out of the browser's history.
import { Store } from "ui";
import { onUserChange } from "../../platform/api";

export const callSearch = new Store("");
/** The words that have matched in the call that was last opened from a search. */
export const foundWords = new Store<{ id: string; words: string[] } | undefined>(undefined);

onUserChange(() => {
  callSearch.set("");
  foundWords.set(undefined);
});

/** Returns the first of the lines that have the most of these words. */
export function findLine<Line extends { text: string }>(lines: Line[], words: string[]) {
  const counts = lines.map(
    ({ text }) => words.filter((word) => text.toLowerCase().includes(word.toLowerCase())).length,
  );
  return lines[counts.indexOf(Math.max(1, ...counts))];
}
