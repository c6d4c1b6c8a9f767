// The English text of a message is its key, so tsc finds a message that lacks its translations.
import { labels } from "ui";
import { MESSAGES } from "./messages";
import { fill } from "./template";

export const LANGUAGES = { en: "English", zh: "中文", es: "Español" };
/** The languages that translation offers. */
export const LANGUAGE_CODES = "ar de en es fr hi id it ja ko nl pl pt ru th tr vi zh".split(" ");
export type Message = keyof typeof MESSAGES;

const wanted = [localStorage.getItem("language") ?? "", ...navigator.languages];
export const language =
  wanted.map((tag) => tag.slice(0, 2)).find((code) => Object.hasOwn(LANGUAGES, code)) ?? "en";
/** Dates follow the browser's region if it has this language. */
export const locale = navigator.languages.find((tag) => tag.startsWith(language)) ?? language;

/** Translates a message, and fills in its values. */
export function t(message: Message, ...values: (string | number)[]): string {
  const [zh, es] = MESSAGES[message];
  return fill({ zh, es }[language as "zh" | "es"] ?? message, values);
}

export function chooseLanguage(code: string) {
  localStorage.setItem("language", code);
  location.reload();
}

document.documentElement.lang = language;
Object.assign(labels, {
  close: t("Close"),
  copied: t("Copied"),
  copyRefused: t("The browser refused to copy"),
  copyCommand: t("Copy"),
  previous: t("Previous"),
  next: t("Next"),
  of: "/",
  theme: t("Theme"),
  system: t("System"),
  light: t("Light"),
  dark: t("Dark"),
} satisfies typeof labels);
