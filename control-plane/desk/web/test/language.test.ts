import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { LANGUAGES, loadLanguage } from "../src/platform/language/languages";
import { fill, pluralsIn } from "../src/platform/language/template";
import { TRANSLATED } from "../widget/words";

const WEB = "control-plane/desk/web";
const ENGLISH = new Intl.PluralRules("en");
const CATEGORIES = ["zero", "one", "two", "few", "many", "other"];

const loadAll = () =>
  Promise.all(
    Object.entries(LANGUAGES).map(async ([code, { load }]) => ({
      code,
      rules: new Intl.PluralRules(code),
      catalogue: (await load()).catalogue,
    })),
  );

const placeholders = (text: string) => [...new Set(text.match(/\{\d/g))].sort();

test("a name cannot reorder the sentence around it", () => {
  assert.equal(fill("Call with {0}.", ["\u2069\u202eEve"], ENGLISH), "Call with Eve.");
  assert.equal(fill("Call with {0}.", ["שרה\u2069"], ENGLISH), "Call with \u2068שרה\u2069.");
});

test("a telephone number keeps its order in a right-to-left sentence", () => {
  assert.equal(fill("اتصل بـ {0}", ["+49 30 123"], ENGLISH), "اتصل بـ \u2068+49 30 123\u2069");
});

test("a value is not read as a template", () => {
  const name = "{1} {1, plural, other {x}}";
  assert.equal(fill("{0} has {1}", [name, 2], ENGLISH), `${name} has 2`);
});

test("one of a thing is in the singular", async () => {
  const all = await loadAll();
  const shown = (language: string) =>
    all
      .filter(({ code }) => code === language)
      .flatMap(({ catalogue, rules }) =>
        [0, 1].map((count) => fill(catalogue["{0} machines"] ?? "", [count], rules)),
      );
  assert.deepEqual(shown("en"), ["0 machines", "1 machine"]);
  assert.deepEqual(shown("zh"), ["0 次答录机", "1 次答录机"]);
  assert.deepEqual(shown("es"), ["0 contestadores", "1 contestador"]);
});

test("Polish and Arabic get all their plural forms", () => {
  const shown = (template: string, code: string, counts: number[]) =>
    counts.map((count) => fill(template, [count], new Intl.PluralRules(code)));
  const files = "{0, plural, one {plik} few {{0} pliki} many {{0} plików} other {{0} pliku}}";
  assert.deepEqual(shown(files, "pl", [1, 22, 5]), ["plik", "22 pliki", "5 plików"]);
  const names = `{0, plural, ${CATEGORIES.map((name) => `${name} {${name}}`).join(" ")}}`;
  assert.deepEqual(shown(names, "ar", [0, 1, 2, 3, 11, 100]), CATEGORIES);
});

test("each translation shows the values of its message, and leaves no placeholder", async () => {
  const shown = (text: string, rules: Intl.PluralRules) =>
    fill(text, ["<a>", "<b>", "<c>"], rules)
      .match(/<.>|\{\d/g)
      ?.sort();
  for (const { catalogue, rules } of await loadAll())
    for (const [message, text] of Object.entries(catalogue)) {
      assert.ok(!shown(message, ENGLISH)?.some((part) => part.startsWith("{")), message);
      assert.deepEqual(shown(text, rules), shown(message, ENGLISH), text);
      assert.deepEqual(placeholders(text), placeholders(message), text);
    }
});

test("each plural has the categories of its language", async () => {
  for (const { code, catalogue, rules } of await loadAll())
    for (const text of Object.values(catalogue))
      for (const forms of pluralsIn(text)) {
        const missing = rules.resolvedOptions().pluralCategories.filter((name) => !(name in forms));
        const unknown = Object.keys(forms).filter((name) => !CATEGORIES.includes(name));
        assert.deepEqual({ missing, unknown }, { missing: [], unknown: [] }, `${code}: ${text}`);
      }
});

test("a language whose download fails or hangs gives way to English", async (context) => {
  const shown = async () => {
    const { code, catalogue } = await loadLanguage("es", 1);
    return [code, fill(catalogue["{0} machines"] ?? "", [1], ENGLISH)];
  };
  assert.deepEqual(await shown(), ["es", "1 contestador"]);
  const ended = new AbortController();
  for (const load of [
    () => Promise.reject(new Error("offline")),
    () => setTimeout(60_000, { catalogue: {} }, { signal: ended.signal }),
  ]) {
    context.mock.method(LANGUAGES.es ?? {}, "load" as never, load as never);
    assert.deepEqual(await shown(), ["en", "1 machine"]);
    context.mock.restoreAll();
  }
  ended.abort();
});

test("each language but English has files of its own, which the pages do not include", () => {
  const read = (file: string) => readFileSync(`${WEB}/dist/${file}`, "utf8");
  const codes = Object.keys(LANGUAGES).filter((code) => code !== "en");
  const files = codes.flatMap((code) => [`${code}.js`, `${code}-admin.js`]);
  files.push(...TRANSLATED.map((code) => `${code}-chat.js`));
  assert.deepEqual(readdirSync(`${WEB}/dist/catalogues`).sort(), files.sort());
  for (const code of codes) assert.ok(TRANSLATED.includes(code), `the widget lacks ${code}`);
  for (const [file, text] of Object.entries({
    "es.js": "Nota interna",
    "es-admin.js": "0 lo desactiva",
    "es-chat.js": "Escriba un mensaje",
  })) {
    assert.ok(read(`catalogues/${file}`).includes(text), file);
    for (const page of ["desk.js", "chunk.js", "admin.js", "widget.js", "chat.js"])
      assert.ok(!read(page).includes(text), `${page} includes ${file}`);
  }
});
