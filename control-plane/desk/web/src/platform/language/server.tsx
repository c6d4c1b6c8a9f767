// Texts that desk writes in English: refusals, findings and notes. Their translations load on demand.
import { Store, useStore } from "ui";
import { language } from ".";
import { download } from "./download";
import { replaceIds } from "./ids";
import type { Labeller, Translate } from "./translator";

const TRANSLATOR = "/translator.js";
const translator = new Store<Translate | undefined>(undefined);
let loading: Promise<void> | undefined;

/** The names of objects by `KIND/ID`, which platform/names.ts loads. */
export const displayNames = new Store<Record<string, string>>({});

export function loadServerTexts() {
  if (language !== "en")
    loading ??= download<Translate>(import(TRANSLATOR).then(({ load }) => load(language))).then(
      (loaded) => translator.set(loaded),
    );
  return loading;
}

/** It stays English until the translations have arrived, which they have after a refusal. */
export function serverText(text?: string | null, labelOf?: Labeller) {
  if (text) loadServerTexts();
  return text ? replaceIds(translator.value?.(text, labelOf) ?? text, displayNames.value) : "";
}

/** Renders again when the translations arrive. */
export function useServerText() {
  useStore(translator);
  return serverText;
}

export const ServerText = ({ text }: { text?: string | null }) => <>{useServerText()(text)}</>;
