// The body of an ordinary form: the sections of its layout, and the remaining fields folded.
import type { Children } from "ui";
import { Folded, Grid } from "../form/field";
import { LAYOUTS } from "../form/layouts";
import type { Fields, Json, Values } from "../form/shape";
import { t } from "../language";

export interface BodyProps {
  form: string;
  fields: Fields;
  /** With the defaults of the keys that are missing. */
  values: Values;
  onChange: (key: string, value: Json) => void;
  /** Several of these in one event all take effect. */
  onUpdate: (key: string, update: (value: Json) => Json) => void;
  /** The fields of the name and of the secrets, if it has any. */
  nameField: Children;
  secretFields: Children;
  /** The stored object's name. */
  storedName?: string;
  isReadOnly?: boolean;
  /** For the toolbar of a diagram. */
  undoButtons?: Children;
}

/** The children end the first section. */
export function Sections(props: BodyProps & { children?: Children }) {
  const { form, fields, values, onChange, nameField, secretFields } = props;
  const layout = LAYOUTS[form] ?? [["General", Object.keys(fields).join(" ")]];
  const placed = layout.flatMap(([, keys]) => keys.split(" "));
  const rest = Object.keys(fields).filter((key) => !placed.includes(key));
  const grid = { fields, values, onChange, path: [], names: [form] };
  return (
    <>
      {layout.map(([title, keys], index) => (
        <section key={title} class="stack form-section">
          {layout.length > 1 && <h2>{t(title)}</h2>}
          {index === 0 && nameField}
          <Grid {...grid} only={keys.split(" ")} />
          {keys.includes("SECRETS") && secretFields}
          {index === 0 && props.children}
        </section>
      ))}
      {rest.length > 0 && (
        <Folded title={t("Advanced")} paths={rest.map((key) => [key])}>
          <Grid
            {...grid}
            fields={Object.fromEntries(
              Object.entries(fields).filter(([key]) => rest.includes(key)),
            )}
          />
        </Folded>
      )}
    </>
  );
}
