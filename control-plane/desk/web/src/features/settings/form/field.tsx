// Shows any value by its shape: objects, lists and maps here, and the rest by their controls.
import { useContext, useRef, useState } from "preact/hooks";
import { Button, type Children } from "ui";
import { freeId } from "../../../platform/ids";
import { presetName } from "../../../platform/language/presets";
import { t } from "../language";
import {
  AddButton,
  type FieldProps,
  FormContext,
  Group,
  labelOf,
  RemoveButton,
  specOf,
} from "./context";
import {
  BooleanField,
  ChipsField,
  ChoiceField,
  JsonField,
  NumberField,
  Reference,
  StringField,
  TextField,
  VoicemailField,
} from "./controls";
import { ChangeField, LabelsField, YesOrNoField } from "./conversation";
import { orderOf } from "./fields";
import {
  asList,
  asText,
  asValues,
  type Fields,
  initialValue,
  type Json,
  renameKey,
  type Shape,
  type Values,
  withKey,
} from "./shape";
import { AddSkill } from "./skills";
import { referenceName } from "./sources";
import { AddChineseHolidays, DaysField, WeekField } from "./times";

/** Of more entries, each is folded at first. */
const UNFOLDED_MAX = 3;

export interface GridProps extends Pick<FieldProps, "path" | "names"> {
  fields: Fields;
  /** Which fields to show, in this order. Default: all. */
  only?: string[];
  values: Values;
  onChange: (key: string, value: Json) => void;
}

export function Grid({ fields, only, path, names, values, onChange }: GridProps) {
  const order = (key: string) => orderOf([...names, key]);
  const keys = only ?? Object.keys(fields).sort((left, right) => order(left) - order(right));
  return (
    <div class="fields">
      {keys.map((key) => {
        const shape = fields[key];
        const own = { path: [...path, key], names: [...names, key], value: values[key] };
        return (
          shape && <Field key={key} shape={shape} {...own} onChange={(it) => onChange(key, it)} />
        );
      })}
    </div>
  );
}

/** It opens by itself when something in it has an error. */
export function Folded(props: {
  title: Children;
  paths: string[][];
  isOpen?: boolean;
  children: Children;
}) {
  const [isOpen, setOpen] = useState(props.isOpen);
  const { error } = useContext(FormContext);
  const hasError = props.paths.some((path) => `${error?.path}.`.startsWith(`${path.join(".")}.`));
  if (hasError && !isOpen) setOpen(true);
  return (
    <details class="folded" open={isOpen} onToggle={(event) => setOpen(event.currentTarget.open)}>
      <summary>{props.title}</summary>
      {isOpen && props.children}
    </details>
  );
}

function Members(props: FieldProps) {
  const { shape, path, names, onChange } = props;
  const values = asValues(props.value);
  const change = (key: string, value: Json) => onChange(withKey(values, key, value));
  if (shape.type === "object")
    return <Grid {...{ path, names, values }} fields={shape.fields} onChange={change} />;
  if (shape.type !== "union") return null;
  const kind: Shape = { type: "choice", options: Object.keys(shape.variants), takesNumber: false };
  return (
    <Grid
      {...{ path, names, values }}
      fields={{ kind, ...shape.variants[asText(values.kind)] }}
      onChange={(key, value) => (key === "kind" ? onChange({ kind: value }) : change(key, value))}
    />
  );
}

function ObjectField(props: FieldProps) {
  const { shape, value, onChange } = props;
  const name = labelOf(props);
  if (!shape.isOptional)
    return (
      <Group {...props}>
        <div class="entry">
          <Members {...props} />
        </div>
      </Group>
    );
  return (
    <Group {...props}>
      {value === undefined ? (
        <AddButton {...props} onClick={() => onChange(initialValue(shape))} />
      ) : (
        <div class="entry row">
          <Members {...props} />
          <RemoveButton name={name} onClick={() => onChange(undefined)} />
        </div>
      )}
    </Group>
  );
}

type CollectionProps = FieldProps<Shape & { type: "list" | "map" }>;

const hasMembers = ({ type }: Shape) => type === "object" || type === "union";

function ListField(props: CollectionProps) {
  const { shape, path, names, onChange } = props;
  const entries = asList(props.value);
  const Entry = hasMembers(shape.item) ? Members : Field;
  return (
    <Group {...props}>
      {entries.map((value, index) => {
        const own = { shape: shape.item, path: [...path, `${index}`], names, value };
        const name = `${labelOf(props)} ${index + 1}`;
        const raise = () => onChange(entries.toSpliced(index - 1, 2, value, entries[index - 1]));
        return (
          <div key={index} class="entry row">
            <Entry {...own} label={name} onChange={(it) => onChange(entries.with(index, it))} />
            {index > 0 && hasMembers(shape.item) && (
              <Button
                kind="quiet square up"
                icon="down"
                label={t("Move {0} up", name)}
                onClick={raise}
              />
            )}
            <RemoveButton name={name} onClick={() => onChange(entries.toSpliced(index, 1))} />
          </div>
        );
      })}
      <AddButton
        {...props}
        onClick={() => onChange([...entries, specOf(props).entry ?? initialValue(shape.item)])}
      />
      {specOf(props).control === "holidays" && <AddChineseHolidays {...props} />}
    </Group>
  );
}

function MapKey(
  props: CollectionProps & { name: string; label: string; onRename: (name: string) => void },
) {
  const { keySource } = specOf(props);
  const values = asValues(props.value);
  const rename = (to: string) => {
    // Rendering again puts the old key back.
    const isTaken = Object.hasOwn(values, to);
    if (!isTaken) props.onRename(to);
    props.onChange(isTaken ? { ...values } : renameKey(values, props.name, to));
  };
  const attributes = { "aria-label": props.label, name: `${props.path.join(".")}:${props.name}` };
  return (
    <div class="field key-field">
      <span aria-hidden="true">{props.label}</span>
      {keySource ? (
        <Reference
          source={keySource}
          value={props.name}
          empty=""
          attributes={attributes}
          onChange={rename}
        />
      ) : (
        <input
          class="input"
          dir="auto"
          value={props.name}
          onChange={({ currentTarget }) => rename(currentTarget.value.trim())}
          {...attributes}
        />
      )}
    </div>
  );
}

/** Returns nothing for an entry that has only its key. */
function titleOf(props: CollectionProps, key: string, value: Json) {
  const { keySource, keyNames = {}, newKey } = specOf(props);
  if (newKey) return presetName(asText(asValues(value).title));
  if (keySource) return referenceName(keySource, key);
  const message = Object.hasOwn(keyNames, key) && keyNames[key];
  return message ? t(message) : "";
}

function MapField(props: CollectionProps) {
  const { shape, path, names, onChange } = props;
  const { key = "Name", item = "Value", control, keySource, newKey: base } = specOf(props);
  const values = asValues(props.value);
  const newKey = base
    ? freeId(base, base, (id) => id in values)
    : (control === "digits" && [..."1234567890"].find((digit) => !(digit in values))) || "";
  const add = (key: string) => onChange({ ...values, [key]: initialValue(shape.item) });
  // Objects sort keys that are numbers, so a renamed entry would move away from the focus.
  const order = useRef<string[]>([]);
  order.current = [...new Set([...order.current, ...Object.keys(values)])].filter((it) =>
    Object.hasOwn(values, it),
  );
  const entries = order.current.map((name) => [name, values[name]] as const);
  return (
    <Group {...props}>
      {entries.map(([name, value], index) => {
        const own = { shape: shape.item, path: [...path, name], names, value };
        const change = (it: Json) => onChange({ ...values, [name]: it ?? "" });
        const keyField = (
          <MapKey
            {...props}
            name={name}
            label={t(key)}
            onRename={(to) => order.current.splice(index, 1, to)}
          />
        );
        const title = titleOf(props, name, value);
        const isOpen = entries.length <= UNFOLDED_MAX || name === "" || Boolean(base && !title);
        return (
          <div key={index} class="entry row">
            {hasMembers(shape.item) ? (
              <Folded
                title={title || (name ? <code>{name}</code> : t(key))}
                paths={[own.path]}
                isOpen={isOpen}
              >
                <div class="fields">{keyField}</div>
                <Members {...own} onChange={change} />
              </Folded>
            ) : (
              <div class="pair">
                {keyField}
                <Field {...own} label={t(item)} onChange={change} />
              </div>
            )}
            <RemoveButton
              name={title || (name ? `"${name}"` : t(key))}
              onClick={() => onChange(withKey(values, name, undefined))}
            />
          </div>
        );
      })}
      {keySource === "skill" ? (
        <AddSkill taken={Object.keys(values)} onAdd={add} />
      ) : (
        !Object.hasOwn(values, "") && <AddButton {...props} onClick={() => add(newKey)} />
      )}
    </Group>
  );
}

export function Field(props: FieldProps): Children {
  const { shape } = props;
  const { control } = specOf(props);
  const isDays = control === "days" || control === "dates";
  if (control === "actions") return <ChangeField {...props} />;
  if (control === "labels") return <LabelsField {...props} />;
  if (control === "yesOrNo") return <YesOrNoField {...props} />;
  switch (shape.type) {
    case "boolean":
      return <BooleanField {...props} />;
    case "number":
      return <NumberField {...props} />;
    case "json":
      return <JsonField {...props} />;
    case "text":
      return <TextField {...props} />;
    case "choice":
      return <ChoiceField {...props} shape={shape} />;
    case "object":
    case "union":
      return <ObjectField {...props} />;
    case "map":
      return <MapField {...props} shape={shape} />;
    case "list":
      return hasMembers(shape.item) || isDays ? (
        <ListField {...props} shape={shape} />
      ) : (
        <ChipsField {...props} shape={shape} />
      );
    default:
      if (control === "voicemail") return <VoicemailField {...props} />;
      if (isDays) return <DaysField {...props} />;
      return control === "week" ? <WeekField {...props} /> : <StringField {...props} />;
  }
}
