import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { arrange, linksOf, replaceStep } from "../src/features/settings/diagram/graph";
import { diff } from "../src/features/settings/editor/diff";
import { describeChanges } from "../src/features/settings/editor/differences";
import { findChoice, findSpec } from "../src/features/settings/form/fields";
import { LAYOUTS } from "../src/features/settings/form/layouts";
import { qingming, readLunar, writeLunar } from "../src/features/settings/form/lunar";
import {
  asList,
  asValues,
  formFields,
  type Shape,
  type Values,
} from "../src/features/settings/form/shape";
import { readWeek, writeWeek } from "../src/features/settings/form/week";
import { reword } from "../src/features/settings/form/wording";
import { readSteps, writeSteps } from "../src/features/settings/rules/steps";
import {
  changeLanguages,
  findUntranslated,
  starterMenu,
} from "../src/features/settings/telephony/starters";
import { catalogue as ar } from "../src/features/settings/translations/ar";
import { catalogue as de } from "../src/features/settings/translations/de";
import { catalogue as es } from "../src/features/settings/translations/es";
import { catalogue as fr } from "../src/features/settings/translations/fr";
import { catalogue as id } from "../src/features/settings/translations/id";
import { catalogue as ja } from "../src/features/settings/translations/ja";
import { catalogue as pt } from "../src/features/settings/translations/pt";
import { catalogue as zh } from "../src/features/settings/translations/zh";

const { schemas } = JSON.parse(readFileSync("docs/reference/desk-forms.json", "utf8"));
const CHANNELS = "api chat email instagram kannel line messenger telegram twilio whatsapp".split(
  " ",
);
const fieldsOf = (form: string) => formFields(schemas, form, CHANNELS.includes(form));

function problemsOf(shape: Shape, names: string[]): string[] {
  const name = names.join(".");
  if (shape.type === "unknown") return [`${name} has no control`];
  if (findSpec(names)?.control === "actions") return [];
  if ("item" in shape) return problemsOf(shape.item, names);
  if (shape.type === "choice")
    return shape.options.flatMap((it) =>
      findChoice(names, it) ? [] : `${name}: ${it} has no label`,
    );
  if (shape.type === "union") {
    const kind: Shape = {
      type: "choice",
      options: Object.keys(shape.variants),
      takesNumber: false,
    };
    const fields = Object.assign({ kind }, ...Object.values(shape.variants));
    return problemsOf({ type: "object", fields }, names);
  }
  return Object.entries(shape.type === "object" ? shape.fields : {}).flatMap(([key, member]) =>
    findSpec([...names, key]) ? problemsOf(member, [...names, key]) : `${name}.${key} has no label`,
  );
}

test("lunar dates are written as they were read, and others are left to their own controls", () => {
  for (const text of ["chinese 12-30..01-03", "chinese 08-15", "hijri 09-01..09-30"]) {
    const days = readLunar(text);
    assert.equal(days && writeLunar(days), text);
  }
  for (const text of ["12-25", "hijri 1448-09-01", ""]) assert.equal(readLunar(text), undefined);
});

test("Qingming falls on 4 or 5 April", () => {
  const days = [2019, 2020, 2021, 2022, 2023, 2024, 2025, 2026].map((it) => qingming(it).at(-1));
  assert.equal(days.join(""), "54455445");
});

test("a new menu speaks the names of its queues", () => {
  const site = { queues: ["queue-0a1b2c3d", "sales"], voicemail: "" };
  const { steps } = starterMenu(["zh"], { ...site, names: { "queue-0a1b2c3d": "售后" } });
  const start = asValues(asValues(steps).start);
  assert.deepEqual(start.say, { zh: "售后请按1。 销售咨询请按2。" });
  assert.deepEqual(start.keys, { 1: "to-1", 2: "to-sales" });
  assert.equal(findUntranslated(["售后请按1。", "For 售后, press 1."], ["售后"]), "售后");
});

// tsc checks that each label has its translations.
test("every field of every document has a control and a label", () => {
  const forms = Object.keys(schemas).filter((form) => !form.startsWith("channel"));
  assert.ok(forms.length > 20);
  assert.deepEqual(
    forms.flatMap((form) => problemsOf({ type: "object", fields: fieldsOf(form) }, [form])),
    [],
  );
});

test("layouts name only fields that exist", () => {
  for (const [form, sections] of Object.entries(LAYOUTS)) {
    const keys = sections.flatMap(([, keys]) => keys.match(/[a-z_]+/g) ?? []);
    assert.deepEqual(
      keys.filter((key) => !(key in fieldsOf(form))),
      [],
      form,
    );
  }
});

test("translations keep their placeholders", () => {
  const placeholders = (text: string) => [...new Set(text.match(/\{\d/g))].sort();
  for (const [message, text] of [ar, de, es, fr, id, ja, pt, zh].flatMap(Object.entries))
    assert.deepEqual(placeholders(text), placeholders(message), text);
});

test("weekly hours are read as people write them, and keep their meaning", () => {
  for (const [text, written] of [
    ["mon-fri 8-12 14-18, sat 9-13", "mon-fri 08:00-12:00 14:00-18:00, sat 09:00-13:00"],
    ["sun-thu 9:30-18", "mon-thu 09:30-18:00, sun 09:30-18:00"],
    ["8-21", "mon-sun 08:00-21:00"],
    ["Saturday", "sat 00:00-24:00"],
    ["fri 22-6", "fri 22:00-06:00"],
    ["", ""],
  ] as const)
    assert.equal(writeWeek(readWeek(text) ?? []), written);
  assert.equal(readWeek("weekdays 9-17"), undefined);
});

test("a difference shows the changed lines and their neighbours", () => {
  const shown = diff("a\nb\nc\nd\ne\nf\n", "a\nB\nc\nd\ne\nf\n").map(
    ({ change, text }) => change[0] + text,
  );
  assert.deepEqual(shown, ["sa", "rb", "aB", "sc", "sd", "s…"]);
});

test("changes are described with the labels of the form", () => {
  const t = (text: string, ...values: string[]) =>
    text.replace(/\{(\d)\}/g, (_, at) => `${values[at]}`);
  const describe = (form: string, before: Values, after: Values) =>
    describeChanges(
      before,
      after,
      { form, fields: fieldsOf(form) },
      { t, languageName: (code) => `<${code}>` },
    ).map(({ place, sentence }) => `${place.join(" > ")}: ${sentence}`);
  const start = { say: { en: "Hello" }, keys: { 1: "sales" } };
  assert.deepEqual(
    describe(
      "menu",
      { languages: ["en", "es"], steps: { start, sales: { queue: "sales" } } },
      { languages: ["es", "en"], steps: { start: { say: { en: "Hi" }, tries: 2 } } },
    ),
    [
      "Languages: Changes the order.",
      "Steps: Removes “sales”.",
      "Steps > start > Prompt > <en>: Changes from “Hello” to “Hi”.",
      "Steps > start > Keys > 1: Removes “sales”.",
      "Steps > start > Play the prompt (times): Sets it to “2”.",
    ],
  );
  assert.deepEqual(describe("queue", { steps: [{}] }, { steps: [{ skills: { tax: 2 } }] }), [
    "Who answers > 1 > Skills > tax: Sets it to “2”.",
  ]);
  assert.deepEqual(describe("calendar", {}, { except: [{ days: "12-25" }] }), [
    "Holidays and special days: Adds “Days: 12-25”.",
  ]);
});

test("an untouched starter follows the languages, and an edited menu only loses prompts", () => {
  const site = { queues: ["support", "billing"], voicemail: "https://desk.example.com" };
  const steps = (...languages: string[]) => asValues(starterMenu(languages, site).steps);
  assert.deepEqual(changeLanguages(steps("en"), ["en"], ["en", "de"], site), steps("en", "de"));
  const edited = { start: { say: { en: "Hi", es: "Hola" } } };
  assert.deepEqual(changeLanguages(edited, ["en", "es"], ["en"], site), {
    start: { say: { en: "Hi" } },
  });
});

test("a starter says the usual queues in each language, and others are pointed out", () => {
  const queues = ["Billing", "key-accounts"];
  const { steps } = starterMenu(["en", "de", "pt-BR", "zh-TW"], { queues, voicemail: "" });
  const say = asValues(asValues(asValues(steps).choice).say) as Record<string, string>;
  assert.match(`${say.de}`, /^Für Rechnungen drücken Sie die 1/);
  assert.match(`${say["pt-BR"]}${say["zh-TW"]}`, /^Para faturamento.*帳單查詢請按1/);
  assert.equal(findUntranslated([`${say.en}`, `${say.de}`], queues), "key accounts");
});

test("the server's messages name fields by their labels", () => {
  for (const [form, path, words, shown] of [
    ["queue", "ring_s", "ring_s is 0: give 1 to 600", "Ring for (seconds): It is 0: give 1 to 600"],
    ["queue", "steps.0.after_s", "steps[0].after_s is 5", "Joins in after (seconds): It is 5"],
    ["calendar", "hours", 'hours "next_day" are wrong', 'Weekly hours: "next_day" are wrong'],
    ["menu", "steps.a.dial", "step a: dial: it is empty", "Numbers to ring: It is empty"],
    ["menu", "steps.a.keys.1", "step a: key 1 leads nowhere", "Keys: Key 1 leads nowhere"],
    [
      "menu",
      "steps.start",
      "step start: the next step is itself: change next or closed",
      "Steps: The next step is itself: change “Then go to” or “When closed, go to”",
    ],
    [
      "campaign",
      "message",
      "message or url is needed",
      "Message for abandoned and agentless calls: “Message for abandoned and agentless calls” or “URL of a voice app, in place of the message” is needed",
    ],
  ] as const) {
    const { label, message } = reword({ path, words }, form, fieldsOf(form), (it) => it);
    assert.equal(`${label}: ${message}`, shown);
  }
});

const exitsOf = (step: Values) => [
  ...asList(step.branches).map((_, index) => ({
    label: "",
    path: ["branches", `${index}`, "next"],
  })),
  { label: "", path: ["next"] },
];

test("links follow a renamed step, and go with a deleted one", () => {
  const start = (to: string) => ({
    branches: [{ next: to }, { next: to }, { next: "start" }],
    next: to,
  });
  const steps = { start: start("a"), a: {} };
  const longer = { ...steps, a: { next: "b" }, b: {} };
  assert.deepEqual(replaceStep(longer, exitsOf, "a"), { start: start("b"), b: {} });
  assert.deepEqual(replaceStep(steps, exitsOf, "a", "b"), { start: start("b"), b: {} });
  assert.deepEqual(replaceStep(steps, exitsOf, "a"), { start: { branches: [{ next: "start" }] } });
});

test("the first step is on top, whatever the others are called and wherever they lead", () => {
  const steps = {
    1: { next: "start" },
    constructor: { next: "constructor" },
    start: { next: "1" },
  };
  const arranged = arrange(Object.keys(steps), linksOf(steps, exitsOf));
  const y = (name: string) => arranged.steps.find((step) => step.name === name)?.y ?? NaN;
  assert.ok(y("start") < y("1"));
  assert.ok(arranged.links.every(({ points }) => points.length > 1));
});

test("the keys of a step lead to steps from left to right", () => {
  const links = ["a", "b", "c"].map((to, index) => ({ from: "start", to, label: `${index + 1}` }));
  const { steps } = arrange(["c", "b", "a", "start"], links);
  assert.equal(steps.map(({ name }) => name).join(" "), "start a b c");
});

test("links between the same steps share a line, and those that lead back have none", () => {
  const link = (from: string, label: string, to: string) => ({ from, label, to });
  const down = [link("start", "1", "a"), link("start", "2", "a")];
  const back = [link("a", "0", "start"), link("a", "*", "a")];
  const { links, steps } = arrange(["a", "start"], [...back, ...down]);
  assert.deepEqual(
    links.map(({ label }) => label),
    ["1, 2"],
  );
  assert.deepEqual(
    steps.map(({ backLinks }) => backLinks),
    [[], back],
  );
});

test("a rule's form writes its message before its change, and leaves other steps to the diagram", () => {
  const change = { status: "resolved" };
  const steps = writeSteps({ say: "Bye", change });
  assert.deepEqual(steps, { start: { say: "Bye", next: "change" }, change: { change } });
  for (const plain of [
    { say: "Bye", change },
    { say: "Bye", change: {} },
    { say: undefined, change },
  ]) {
    const { say, change } = readSteps(writeSteps(plain)) ?? {};
    assert.deepEqual({ say, change }, plain);
  }
  for (const other of [
    { ...steps, spare: { say: "Hi" } },
    { start: { change, next: "bye" }, bye: { say: "Bye" } },
    { start: { change, otherwise: "start" } },
    { start: { say: "Bye", next: "start" } },
    { start: { ask: "Why?" } },
  ])
    assert.equal(readSteps(other), undefined);
});
