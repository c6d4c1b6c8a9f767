// Compares the catalogues of desk's own messages with the sources. Run it from the root of the repository.
//
//   npm run messages            prints what lacks a translation, in the form that FILE has
//   npm run messages -- FILE    adds its translations, and removes those that nothing uses
import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { FOLDER, findMessages } from "./sources.mjs";

/** @param {string} path */
const read = (path) => JSON.parse(readFileSync(path, "utf8"));
/** @param {string} text */
const placeholders = (text) => [...new Set(text.match(/\{\d\}/g))];

/**
 * @param {string} text
 * @param {string} english
 */
function hasValuesOf(text, english) {
  const [own, wanted] = [placeholders(text), placeholders(english)];
  const mayOmit = messages.get(english) === "others.txt";
  return own.every((it) => wanted.includes(it)) && (mayOmit || own.length === wanted.length);
}

const [file] = process.argv.slice(2);
const added = file ? read(file) : {};
const messages = findMessages();
/** @type {Record<string, Record<string, string>>} */
const missing = {};
const problems = new Set();

for (const name of readdirSync(FOLDER).filter((name) => name.endsWith(".json"))) {
  const language = name.slice(0, -".json".length);
  const stored = read(`${FOLDER}/${name}`);
  /** @type {Record<string, string>} */
  const catalogue = {};
  for (const english of [...messages.keys()].sort()) {
    const text = added[english]?.[language] || stored[english];
    if (!text) {
      missing[english] = { ...missing[english], [language]: "" };
      problems.add(`${messages.get(english)} has a message without a translation`);
    } else if (!hasValuesOf(text, english))
      problems.add(`${name} has other placeholders than "${english}"`);
    if (text) catalogue[english] = text;
  }
  if (file) writeFileSync(`${FOLDER}/${name}`, `${JSON.stringify(catalogue, null, 2)}\n`);
  else
    for (const english of Object.keys(stored))
      if (!messages.has(english)) problems.add(`nothing uses "${english}" any more`);
}

if (problems.size > 0) {
  console.log(JSON.stringify(missing, null, 2));
  console.error([...problems, "See docs/internals/desk-code.md#messages"].join("\n"));
  process.exitCode = 1;
}
