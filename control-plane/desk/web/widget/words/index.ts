// The frame's words. A new language also goes into launcher.ts, and into desk's server.rs and chat/mail.rs.
import { download } from "../../src/platform/language/download";
import { words as english, launcher } from "./en";

export const TRANSLATED = ["ar", "de", "es", "fr", "id", "ja", "ms", "pt", "th", "vi", "zh"];
const DOWNLOAD_TIMEOUT_MS = 5000;

/** English, until `loadWords` replaces them. */
export const words = { ...launcher, ...english };

export async function loadWords(language: string) {
  const code = TRANSLATED.find((code) => code === language.split("-")[0]);
  if (!code) return;
  const loaded = await download(import(`/catalogues/${code}-chat`), DOWNLOAD_TIMEOUT_MS);
  Object.assign(words, loaded?.launcher, loaded?.words);
}
