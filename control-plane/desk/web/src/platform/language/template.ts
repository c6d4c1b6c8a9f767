// The part of ICU MessageFormat that the catalogues use: numbered values, and plurals by their
// CLDR categories. There is no `#`, no `=0` and no quoting, and plurals do not nest.
const VALUE = /\{(\d)\}/g;
const PLURAL = /\{(\d), plural,((?: \w+ \{(?:[^{}]|\{\d\})*\})+)\}/g;
const FORM = / (\w+) \{((?:[^{}]|\{\d\})*)\}/g;
const BIDI_CONTROLS = /[\u202a-\u202e\u2066-\u2069]/g;
const RIGHT_TO_LEFT = /[\u0590-\u08ff]/;

/** Keeps a value and its sentence from reordering each other. A telephone number would end with its plus. */
function isolate(value: string, template: string): string {
  const text = value.replace(BIDI_CONTROLS, "");
  return RIGHT_TO_LEFT.test(text + template) ? `\u2068${text}\u2069` : text;
}

const parseForms = (forms: string): Record<string, string> =>
  Object.fromEntries([...forms.matchAll(FORM)].map(([, category, text]) => [category, text]));

/** Returns the texts of each plural in a template, by category. */
export const pluralsIn = (template: string) =>
  [...template.matchAll(PLURAL)].map(([, , forms = ""]) => parseForms(forms));

/**
 * Replaces `{0}` with the first value, and `{0, plural, one {day} other {days}}` with the text
 * that fits its number. A value that is a string takes `other`.
 */
export function fill(
  template: string,
  values: (string | number)[],
  rules: Intl.PluralRules,
): string {
  return template
    .replace(PLURAL, (_, index, text) => {
      const value = values[index];
      const forms = parseForms(text);
      return forms[typeof value === "number" ? rules.select(value) : "other"] ?? forms.other ?? "";
    })
    .replace(VALUE, (_, index) => isolate(`${values[index] ?? ""}`, template));
}
