// What every field of a form gets, and the frame of label, hint and error around its control.
import { createContext } from "preact";
import { useContext, useId } from "preact/hooks";
import { Button, type Children, Status } from "ui";
import { t } from "../language";
import { findSpec, type Spec } from "./fields";
import type { Json, Shape } from "./shape";

export interface FieldProps<S = Shape> {
  shape: S;
  /** The keys and indices that lead to the value. */
  path: string[];
  /** The form's name and the names of the fields, without indices and the keys of maps. */
  names: string[];
  value: Json;
  onChange: (value: Json) => void;
  /** In place of the field's own. */
  label?: string;
}

export interface FormState {
  error?: { path: string; message: string };
  /** The steps of a diagram, the kinds of new ones, and a function that adds and selects one. */
  steps?: {
    labels: Record<string, string>;
    kinds: Record<string, string>;
    add: (kind: string, link: (name: string) => void, next: string) => void;
  };
}

export const FormContext = createContext<FormState>({});

export const specOf = ({ names }: Pick<FieldProps, "names">): Spec =>
  findSpec(names) ?? { label: names.at(-1) as Spec["label"] };
export const labelOf = (props: Pick<FieldProps, "names" | "label">) =>
  props.label ?? t(specOf(props).label);

/** Returns the error of a path, and with `isWhole` also that of anything below it. */
export function useError(path: string[], isWhole: boolean) {
  const { error } = useContext(FormContext);
  const own = path.join(".");
  const isOwn = error?.path === own || (isWhole && error?.path.startsWith(`${own}.`));
  return isOwn ? error?.message : undefined;
}

export const FieldError = ({ id, message }: { id?: string; message?: string }) =>
  message ? (
    <span id={id} class="field-error danger" tabIndex={-1}>
      <Status tone="danger" word={message} />
    </span>
  ) : null;

export interface ControlAttributes {
  id: string;
  name: string;
  "aria-invalid"?: true;
  "aria-describedby": string;
}

type FrameProps = Pick<FieldProps, "path" | "names" | "label"> & { hint?: string };

function hintOf(props: FrameProps) {
  const { hint } = specOf(props);
  return props.hint ?? (hint && !props.label ? t(hint) : undefined);
}

/** The frame of one control. */
export function Labelled(
  props: FrameProps & { isWide?: boolean; children: (attributes: ControlAttributes) => Children },
) {
  const id = useId();
  const error = useError(props.path, true);
  const hint = hintOf(props);
  return (
    <div class={`field ${props.isWide ? "wide" : ""}`}>
      <label for={id}>{labelOf(props)}</label>
      {props.children({
        id,
        name: props.path.join("."),
        "aria-invalid": error ? true : undefined,
        "aria-describedby": `${id}-note`,
      })}
      <span id={`${id}-note`} class="small muted">
        {error ? <FieldError message={error} /> : hint}
      </span>
    </div>
  );
}

/** The frame of several controls. With `isWhole`, they show no errors of their own. */
export function Group(props: FrameProps & { isWhole?: boolean; children: Children }) {
  const hint = hintOf(props);
  return (
    <fieldset class="group wide" name={props.path.join(".")}>
      <legend>{labelOf(props)}</legend>
      {hint && <p class="small muted">{hint}</p>}
      {props.children}
      <FieldError message={useError(props.path, Boolean(props.isWhole))} />
    </fieldset>
  );
}

export const RemoveButton = ({ name, onClick }: { name: string; onClick: () => void }) => (
  <Button kind="quiet square" icon="close" label={t("Remove {0}", name)} onClick={onClick} />
);

export function AddButton(props: Pick<FieldProps, "names" | "label"> & { onClick: () => void }) {
  const { add } = specOf(props);
  const label = add ? undefined : t("Add {0}", labelOf(props));
  return (
    <Button kind="link add" icon="plus" label={label} onClick={props.onClick}>
      {t(add ?? "Add")}
    </Button>
  );
}
