// The widget's own words. A new language also goes into launcher.ts, and into desk's chat/mail.rs.
import { ar } from "./ar";
import { de } from "./de";
import { en, type Words } from "./en";
import { es } from "./es";
import { pickLauncherWords } from "./launcher";
import { zh } from "./zh";

const known: Record<string, Words> = { ar, de, en, es, zh };

export const pickWords = (language: string) => ({
  ...pickLauncherWords(language),
  ...(known[language.slice(0, 2).toLowerCase()] ?? en),
});
