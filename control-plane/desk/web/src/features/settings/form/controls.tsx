// The controls of single values and of lists of words.

import { useContext, useId, useState } from "preact/hooks";
import { Button, Icon } from "ui";
import { languageName } from "../../../platform/format";
import { isEnter } from "../../../platform/keys";
import { language } from "../../../platform/language";
import { presetName } from "../../../platform/language/presets";
import { t } from "../language";
import {
  type ControlAttributes,
  FieldError,
  type FieldProps,
  FormContext,
  Group,
  Labelled,
  labelOf,
  RemoveButton,
  specOf,
  useError,
} from "./context";
import { findChoice, type Source } from "./fields";
import { asText, asTexts, asValues, type Json, type Shape, withKey } from "./shape";
import { languageOptions, referenceName, useOptions, useReceivers } from "./sources";

/** The value of the options that add a step. No name has a colon. */
const NEW_STEP = "new:";
const NUMBER = "number:";

const orNothing = ({ shape }: FieldProps, text: string) =>
  text === "" && shape.isOptional ? undefined : text;

/** These have the names that desk begins with, which stay English in the document. */
const PRESET_FIELDS =
  /^workspace\.\w*(dispositions|reasons)$|^cases\.types\.(title|fields|statuses)$/;

function showPreset({ names }: Pick<FieldProps, "names">, text: string) {
  const name = names.at(-1) === "statuses" ? text.replace(/^./, (it) => it.toUpperCase()) : text;
  return PRESET_FIELDS.test(names.join(".")) && presetName(name) !== name ? presetName(name) : text;
}

export function Options({ of, kind }: { of: Record<string, string>; kind?: string }) {
  return Object.entries(of).map(([value, name]) => (
    <option key={value} class={kind} value={value}>
      {name}
    </option>
  ));
}

/** A list of what can be referred to. It becomes a text field if that list cannot be read. */
export function Reference(props: {
  source: Source;
  value: string;
  empty: string;
  attributes: Partial<ControlAttributes> & { "aria-label"?: string };
  onChange: (value: string) => void;
}) {
  const { source, value, attributes, onChange } = props;
  const options = useOptions(source);
  const { steps } = useContext(FormContext);
  const choose = ({ currentTarget }: { currentTarget: { value: string } }) => {
    const chosen = currentTarget.value;
    if (chosen.startsWith(NEW_STEP)) steps?.add(chosen.slice(NEW_STEP.length), onChange, value);
    else onChange(chosen);
  };
  if (!options) return <input class="input" value={value} onChange={choose} {...attributes} />;
  const isObject = ["queue", "calendar", "menu", "mailbox", "step"].includes(source);
  const name = referenceName(source, value);
  const missing = isObject ? t("{0} (does not exist)", name) : name;
  const kinds = Object.entries(source === "step" ? (steps?.kinds ?? {}) : {});
  return (
    <select class="input" value={value} onChange={choose} {...attributes}>
      {(props.empty || !value) && <option value="">{props.empty}</option>}
      {value && !Object.hasOwn(options, value) && <option value={value}>{missing}</option>}
      <Options of={options} kind={source === "step" ? "mono" : undefined} />
      {kinds.length > 0 && (
        <optgroup label={t("New step")}>
          <Options of={Object.fromEntries(kinds.map(([kind, name]) => [NEW_STEP + kind, name]))} />
        </optgroup>
      )}
    </select>
  );
}

export function StringField(props: FieldProps) {
  const { source, control, empty = "None", example, complete } = specOf(props);
  const value = showPreset(props, asText(props.value));
  const change = (text: string) => props.onChange(orNothing(props, text));
  const onInput = ({ currentTarget }: { currentTarget: { value: string } }) =>
    change(currentTarget.value);
  const isLong = control === "long" || control === "code" || value.includes("\n");
  const common = { value, onInput, placeholder: example, dir: "auto" as const };
  return (
    <Labelled {...props} isWide={isLong || control === "url" || control === "voicemail"}>
      {(attributes) => {
        if (source)
          return (
            <Reference {...{ source, value, attributes }} empty={t(empty)} onChange={change} />
          );
        const kind = `input ${control === "code" ? "mono" : ""}`;
        if (isLong)
          return (
            <textarea class={kind} spellcheck={control !== "code"} {...common} {...attributes} />
          );
        if (control === "color")
          return (
            <input
              class="input"
              type="color"
              {...common}
              value={value || example}
              {...attributes}
            />
          );
        const onChange = complete && (() => change(complete(value)));
        return (
          <input class="input" autocomplete="off" onChange={onChange} {...common} {...attributes} />
        );
      }}
    </Labelled>
  );
}

/** A URL of desk's own receiver is shown as its queue. */
export function VoicemailField(props: FieldProps) {
  const { voicemail } = useReceivers();
  const [url, queue = ""] = asText(props.value).split("?queue=");
  if (url && url !== voicemail) return <StringField {...props} />;
  const change = (queue: string) =>
    props.onChange(queue ? `${voicemail}?queue=${queue}` : voicemail);
  if (!url)
    return (
      <Button kind="link add" icon="plus" onClick={() => change("")}>
        {t("Voicemail")}
      </Button>
    );
  return (
    <Labelled {...props}>
      {(attributes) => (
        <Reference
          source="queue"
          value={queue}
          empty={t("Automatic|choice")}
          attributes={attributes}
          onChange={change}
        />
      )}
    </Labelled>
  );
}

function NumberInput(props: { value: Json; onChange: (value: Json) => void; attributes: object }) {
  return (
    <input
      class="input"
      type="number"
      step="any"
      value={asText(props.value)}
      onInput={({ currentTarget: { value, valueAsNumber, validity } }) =>
        validity.badInput || props.onChange(value === "" ? undefined : valueAsNumber)
      }
      {...props.attributes}
    />
  );
}

export const NumberField = (props: FieldProps) => (
  <Labelled {...props}>
    {(attributes) => (
      <NumberInput {...props} attributes={{ ...attributes, placeholder: specOf(props).example }} />
    )}
  </Labelled>
);

function readObject(text: string): Json {
  try {
    const value = JSON.parse(text);
    return asValues(value) === value ? value : undefined;
  } catch {
    return undefined;
  }
}

/** The value stays the last valid one while the text is not. */
export function JsonField(props: FieldProps) {
  const stored = JSON.stringify(props.value ?? {});
  const [typed, setTyped] = useState({ text: stored, stored });
  const text = typed.stored === stored ? typed.text : stored;
  const change = (text: string) => {
    const value = readObject(text);
    setTyped({ text, stored: value ? JSON.stringify(value) : stored });
    if (value) props.onChange(value);
  };
  const example = '{"order": {"status": "shipped"}}';
  return (
    <Labelled
      {...props}
      isWide
      hint={readObject(text) ? undefined : t("Write a JSON object, such as {0}", example)}
    >
      {(attributes) => (
        <textarea
          class="input mono"
          spellcheck={false}
          placeholder={example}
          value={text}
          onInput={({ currentTarget }) => change(currentTarget.value)}
          {...attributes}
        />
      )}
    </Labelled>
  );
}

export function BooleanField(props: FieldProps) {
  const { hint } = specOf(props);
  return (
    <div class="field wide">
      <label class="row check">
        <input
          type="checkbox"
          name={props.path.join(".")}
          checked={props.value === true}
          onChange={({ currentTarget }) => props.onChange(currentTarget.checked)}
        />
        {labelOf(props)}
      </label>
      {hint && <span class="small muted">{t(hint)}</span>}
      <FieldError message={useError(props.path, true)} />
    </div>
  );
}

export function ChoiceField(props: FieldProps<Shape & { type: "choice" }>) {
  const { shape, names, value, onChange } = props;
  const { empty = "Default", example } = specOf(props);
  const isNumber = shape.takesNumber && typeof value === "number";
  const nameOf = (option: string) => {
    const message = findChoice(names, option);
    return message ? t(message) : option;
  };
  const options = Object.fromEntries(shape.options.map((option) => [option, nameOf(option)]));
  return (
    <Labelled {...props}>
      {(attributes) => (
        <span class="row fill">
          <select
            class="input"
            value={isNumber ? NUMBER : asText(value ?? example)}
            onChange={({ currentTarget: { value } }) =>
              onChange(value === NUMBER ? 60 : value || undefined)
            }
            {...attributes}
          >
            {(shape.isOptional || !value) && !example && <option value="">{t(empty)}</option>}
            <Options of={options} />
            {shape.takesNumber && <option value={NUMBER}>{t("Call again after (minutes)")}</option>}
          </select>
          {isNumber && (
            <NumberInput
              value={value}
              onChange={(minutes) => onChange(minutes ?? 0)}
              attributes={{ "aria-label": t("Call again after (minutes)") }}
            />
          )}
        </span>
      )}
    </Labelled>
  );
}

/** A list of words or numbers. Enter adds one, and a pasted text adds each of its lines. */
export function ChipsField(
  props: FieldProps<Shape & { type: "list" | "map" }> & { nameOf?: (entry: string) => string },
) {
  const { source, example, empty, complete } = specOf(props);
  const listId = useId();
  const entries = asTexts(props.value);
  const options = useOptions(source) ?? {};
  const offered = Object.entries(options);
  const isLanguage = source === "language";
  const { nameOf = (id) => (Object.hasOwn(options, id) && options[id]) || id } = props;
  const change = (all: string[]) =>
    props.onChange([...new Set(all)].map((it) => (props.shape.item.type === "number" ? +it : it)));
  const add = (input: HTMLInputElement, text = input.value) => {
    const codeOf = (word: string) =>
      offered.find(([, name]) => name.toLowerCase() === word.toLowerCase())?.[0] ?? word;
    const added = text
      .split("\n")
      .flatMap((line) => line.trim() || [])
      .map(complete ?? codeOf);
    input.value = "";
    if (added.length > 0) change([...entries, ...added]);
  };
  return (
    <Labelled {...props} isWide>
      {(attributes) => (
        <span class="chips">
          {entries.map((entry) => (
            <button
              key={entry}
              type="button"
              class="chip"
              aria-label={t("Remove {0}", isLanguage ? entry : showPreset(props, nameOf(entry)))}
              onClick={() => change(entries.filter((other) => other !== entry))}
            >
              <bdi class="truncate">
                {isLanguage ? languageName(entry) : showPreset(props, nameOf(entry))}
              </bdi>
              <Icon name="close" kind="small" />
            </button>
          ))}
          <input
            dir="auto"
            autocomplete="off"
            list={source && listId}
            placeholder={
              (entries.length > 0 ? undefined : example) ??
              t((props.value ? undefined : empty) ?? "Type, and press Enter")
            }
            onChange={({ currentTarget }) => add(currentTarget)}
            onKeyDown={(event) => {
              if (!isEnter(event)) return;
              event.preventDefault();
              add(event.currentTarget);
            }}
            onPaste={(event) => {
              const text = event.clipboardData?.getData("text") ?? "";
              if (!text.includes("\n")) return;
              event.preventDefault();
              add(event.currentTarget, text);
            }}
            {...attributes}
          />
          {empty && props.value && (
            <Button kind="link" onClick={() => props.onChange(undefined)}>
              {t("Use the default")}
            </Button>
          )}
          {source && (
            <datalist id={listId}>
              {offered.map(
                ([id, name]) => !entries.includes(id) && <option key={id} value={name} />,
              )}
            </datalist>
          )}
        </span>
      )}
    </Labelled>
  );
}

/** One text for everybody, or one for each language. */
export function TextField(props: FieldProps) {
  const { path, value, onChange } = props;
  const texts = typeof value === "object" ? asValues(value) : undefined;
  const area = (key: string, text: Json, change: (text: string) => void) => (
    <textarea
      class="input"
      dir="auto"
      name={[...path, key].filter(Boolean).join(".")}
      aria-label={key ? `${labelOf(props)}, ${languageName(key)}` : labelOf(props)}
      value={asText(text)}
      onInput={({ currentTarget }) => change(currentTarget.value)}
    />
  );
  const remove = (key: string) => {
    const rest = withKey(texts ?? {}, key, undefined);
    onChange(Object.keys(rest).length > 0 ? rest : orNothing(props, ""));
  };
  const add = (key: string) =>
    onChange({ [key]: "", ...(texts ?? (value ? { [language]: value } : {})) });
  const offered = Object.entries(languageOptions()).filter(([key]) => !texts || !(key in texts));
  return (
    <Group {...props} isWhole>
      {!texts && area("", value, (text) => onChange(orNothing(props, text)))}
      {Object.entries(texts ?? {})
        .sort(
          ([left], [right]) =>
            Number(right === language) - Number(left === language) || left.localeCompare(right),
        )
        .map(([key, text]) => (
          <div key={key} class="row translation-row">
            <span class="small secondary">{languageName(key)}</span>
            {area(key, text, (text) => onChange({ ...texts, [key]: text }))}
            <RemoveButton name={languageName(key)} onClick={() => remove(key)} />
          </div>
        ))}
      <select
        class="input add"
        aria-label={`${labelOf(props)}: ${t("Add a language")}`}
        value=""
        onChange={({ currentTarget }) => add(currentTarget.value)}
      >
        <Options of={{ "": t("Add a language"), ...Object.fromEntries(offered) }} />
      </select>
    </Group>
  );
}
