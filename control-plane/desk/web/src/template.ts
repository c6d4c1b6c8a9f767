const BIDI_CONTROLS = /[\u202a-\u202e\u2066-\u2069]/g;
const RIGHT_TO_LEFT = /[\u0590-\u08ff]/;

/** Keeps a value from reordering the sentence around it. */
function isolate(value: string): string {
  const text = value.replace(BIDI_CONTROLS, "");
  return RIGHT_TO_LEFT.test(text) ? `\u2068${text}\u2069` : text;
}

/** Replaces `{0}` with the first value, and `{0|day|days}` with the word that fits its number. */
export function fill(template: string, values: (string | number)[]): string {
  return template.replace(/\{(\d)(?:\|([^|}]*)\|([^|}]*))?\}/g, (_, index, one, other) => {
    const value = values[index] ?? "";
    if (one === undefined) return isolate(`${value}`);
    return value === 1 ? one : other;
  });
}
