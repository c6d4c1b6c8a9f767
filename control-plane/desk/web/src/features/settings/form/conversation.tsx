// The controls that choose and change conversations.
import { ActionsFields } from "../../../records/conversations/actions";
import { namesById, useLabels } from "../../../records/conversations/labels";
import { t } from "../language";
import { type FieldProps, Group, Labelled } from "./context";
import { Options } from "./controls";
import { asText, asValues, type Values } from "./shape";

/** A document has only the keys that do something. */
const withoutUnused = (actions: Values): Values =>
  Object.fromEntries(
    Object.entries(actions).filter(([, it]) => (Array.isArray(it) ? it.length > 0 : it)),
  );

export const ChangeField = (props: FieldProps) => (
  <Group {...props} isWhole>
    <ActionsFields
      value={asValues(props.value)}
      onChange={(actions) => props.onChange(withoutUnused(actions))}
    />
  </Group>
);

/** Its value is the labels' ids, separated by commas. */
export function LabelsField(props: FieldProps) {
  const names = namesById(useLabels());
  const ids = asText(props.value).split(",").filter(Boolean);
  // A label that was deleted must still be removable.
  const all = [...new Set([...Object.keys(names), ...ids])];
  const toggle = (id: string) =>
    props.onChange(
      (ids.includes(id) ? ids.filter((it) => it !== id) : [...ids, id]).join() || undefined,
    );
  if (all.length === 0) return null;
  return (
    <Group {...props} isWhole>
      <div class="row wrap">
        {all.map((id) => (
          <label key={id} class="row check">
            <input type="checkbox" checked={ids.includes(id)} onChange={() => toggle(id)} />
            <bdi>{names[id] ?? id}</bdi>
          </label>
        ))}
      </div>
    </Group>
  );
}

/** In a filter, "no" differs from no value. */
export const YesOrNoField = (props: FieldProps) => (
  <Labelled {...props}>
    {(attributes) => (
      <select
        class="input"
        value={asText(props.value)}
        onChange={({ currentTarget: { value } }) =>
          props.onChange(value ? value === "true" : undefined)
        }
        {...attributes}
      >
        <Options of={{ "": t("All"), true: t("Yes"), false: t("No") }} />
      </select>
    )}
  </Labelled>
);
