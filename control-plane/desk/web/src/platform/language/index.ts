// The English text of a message is its key, so tsc finds a message that lacks its translations.
// A word with several meanings has a key for each, such as "Name|person". English shows only "Name".
import { labels } from "ui";
import { LANGUAGES, loadLanguage } from "./languages";
import type { Message } from "./messages";
import { fill } from "./template";

export const LANGUAGE_NAMES = Object.fromEntries(
  Object.entries(LANGUAGES).map(([code, { name }]) => [code, name]),
);
/** The languages that translation and the forms offer. */
export const LANGUAGE_CODES =
  "ar de en es fr hi id it ja ko ms nl pl pt pt-BR ru th tr vi zh zh-HK zh-TW".split(" ");

const wanted = [localStorage.getItem("language") ?? "", ...navigator.languages];
const known = wanted.map((tag) => tag.slice(0, 2)).find((code) => Object.hasOwn(LANGUAGES, code));
// Every module that imports this one waits here, so nothing is shown in another language first.
const { code, catalogue } = await loadLanguage(known ?? "en");
export const language = code;
const regional = navigator.languages.find((tag) => tag.startsWith(language)) ?? language;
/** Dates follow the browser's region. Digits and calendar match those of ids, timers and date fields. */
export const locale = language === "ar" ? `${regional}-u-ca-gregory-nu-latn` : regional;

const chosen = LANGUAGES[language];
const plurals = new Intl.PluralRules(language);

/** Translates a message, and fills in its values. */
export function t(message: Message, ...values: (string | number)[]): string {
  return fill(catalogue[message] ?? message.replace(/\|.*/, ""), values, plurals);
}

/** Adds those that load with the administration pages. A message that the page has already stays. */
export function addTranslations(more: Record<string, string>) {
  Object.setPrototypeOf(catalogue, more);
}

export function chooseLanguage(code: string) {
  localStorage.setItem("language", code);
  location.reload();
}

document.documentElement.lang = language;
if (chosen?.direction) document.dir = chosen.direction;
Object.assign(labels, {
  close: t("Close"),
  copied: t("Copied"),
  copyRefused: t("The browser refused to copy"),
  copyCommand: t("Copy"),
  previous: t("Previous"),
  next: t("Next"),
  of: "/",
  theme: t("Theme"),
  system: t("System|theme"),
  light: t("Light"),
  dark: t("Dark"),
} satisfies typeof labels);
