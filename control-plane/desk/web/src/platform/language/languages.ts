import { download } from "./download";
import * as english from "./en";
import type { Catalogue } from "./messages";

interface Language {
  name: string;
  direction?: "rtl";
  load: () => Promise<{ catalogue: Partial<Catalogue> }>;
}

/** The languages of the pages by their codes, in the order of the menu. Each import is a file of its own. */
export const LANGUAGES: Record<string, Language> = {
  en: { name: "English", load: async () => english },
  id: { name: "Bahasa Indonesia", load: () => import("./catalogues/id") },
  de: { name: "Deutsch", load: () => import("./catalogues/de") },
  es: { name: "Español", load: () => import("./catalogues/es") },
  fr: { name: "Français", load: () => import("./catalogues/fr") },
  pt: { name: "Português", load: () => import("./catalogues/pt") },
  ar: { name: "العربية", direction: "rtl", load: () => import("./catalogues/ar") },
  zh: { name: "中文", load: () => import("./catalogues/zh") },
  ja: { name: "日本語", load: () => import("./catalogues/ja") },
};

/** Downloads a language. English is part of the page, and replaces one that does not arrive. */
export async function loadLanguage(code: string, timeoutMs?: number) {
  const loaded = await download(LANGUAGES[code]?.load(), timeoutMs);
  return loaded ? { code, catalogue: loaded.catalogue } : { code: "en", ...english };
}
