// The texts of the administration pages. They load with those pages, and not with the workspace.
import { addTranslations, language, t as translateShared } from "../../platform/language";
import { download } from "../../platform/language/download";
import type { Message as SharedMessage } from "../../platform/language/messages";
import { fill } from "../../platform/language/template";
import type { catalogue as es } from "./translations/es";

export type Message = SharedMessage | keyof typeof es;

const translations: { catalogue: Record<string, string> } | undefined =
  language === "en" ? undefined : await download(import(`/catalogues/${language}-admin`));
if (translations) addTranslations(translations.catalogue);
const plurals = new Intl.PluralRules(language);

export function t(message: Message, ...values: (string | number)[]): string {
  const own = translations?.catalogue[message];
  return own ? fill(own, values, plurals) : translateShared(message as SharedMessage, ...values);
}
