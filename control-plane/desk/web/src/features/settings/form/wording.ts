// Rewrites the server's messages, which name the keys of a document, with the labels of its form.
import type { Translate } from "../../../platform/language/translator";
import type { Message } from "../language";
import { findSpec } from "./fields";
import type { Fields, Shape } from "./shape";

/** Keys that messages name, and that have no underscore to tell them from words. */
const PLAIN_KEYS = ["url", "message", "next", "closed", "otherwise", "dial", "dispositions"];

/** Returns the names of the fields on a path, and the innermost object that it reaches. */
function follow(form: string, fields: Fields, path: string) {
  const names = [form];
  let object = { names: [form], fields };
  let shape: Shape | undefined = { type: "object", fields };
  for (const key of path.split(".")) {
    if (shape && "item" in shape) shape = shape.item;
    else if (shape?.type === "object" || shape?.type === "union") {
      names.push(key);
      shape = object.fields[key];
    }
    if (shape?.type === "object") object = { names: [...names], fields: shape.fields };
    if (shape?.type === "union")
      object = { names: [...names], fields: Object.assign({}, ...Object.values(shape.variants)) };
  }
  return { names, object };
}

/** Returns the label of the field that a message is about, and the message as it reads there. `translateText` is for another language than English. */
export function reword(
  { path, words }: { path: string; words: string },
  form: string,
  fields: Fields,
  translate: (message: Message) => string,
  translateText?: Translate,
) {
  const { names, object } = follow(form, fields, path);
  const label = findSpec(names)?.label;
  const capitalize = (text: string) => text.replace(/^./, (first) => first.toUpperCase());
  if (translateText) {
    const labelOf = (subject: string, isSubject?: boolean) => {
      const key =
        subject
          .replace(/\[\d+\]/g, "")
          .split(".")
          .at(-1) ?? "";
      if (isSubject && subject.replace(/\[(\d+)\]/g, ".$1") === path) return "";
      const spec = findSpec([...object.names, key]);
      return spec && translate(spec.label);
    };
    const own = words.replace(/^step \S+: |^\S+ is not valid: /, "");
    return { label, message: capitalize(translateText(own, labelOf)) };
  }
  const withoutSubject = words
    .replace(/^step \S+: /, "")
    .replace(/^([\w.[\]-]+)(: | (?="))?(?= (?!or |and )|(?<= ))/, (whole, subject, separator) =>
      subject.split(".").at(-1) !== names.at(-1) ? whole : separator ? "" : "it",
    )
    .replace(/^it is not valid: /, "");
  const toLabel = (word: string) => {
    const isKey = word in object.fields && (word.includes("_") || PLAIN_KEYS.includes(word));
    const spec = isKey && findSpec([...object.names, word]);
    return spec ? `“${translate(spec.label)}”` : word;
  };
  const message = withoutSubject.replace(/"[^"]*"|(?<!\b(?:the|a|is) )\b[a-z_]+\b/g, toLabel);
  return { label, message: capitalize(message) };
}
