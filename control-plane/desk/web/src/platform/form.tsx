import { useRef, useState } from "preact/hooks";
import { Button, Callout, type Children, closeDialog, Dialog, dialog } from "ui";
import { useAction } from "ui/query";
import { t } from "./language";
import { Failure } from "./page";

export interface Values {
  text(name: string): string;
  /** A text that is separated by commas. */
  list(name: string): string[];
  has(name: string): boolean;
  data: FormData;
}

interface FormProps {
  submit: string;
  isDangerous?: boolean;
  /** The form is not ready to be submitted. */
  isBlocked?: boolean;
  /** Says "Saved." after `onSubmit`. */
  confirms?: boolean;
  onSubmit: (values: Values) => Promise<unknown>;
  children?: Children;
}

export function Form({ submit, isDangerous, isBlocked, confirms, onSubmit, children }: FormProps) {
  const action = useAction();
  const [isSaved, setSaved] = useState(false);
  const form = useRef<HTMLFormElement>(null);
  const labelOf = (path: string) => {
    const field = form.current?.elements.namedItem(path.replace(/.*\./, ""));
    return (field as HTMLInputElement | null)?.labels?.[0]?.firstChild?.textContent ?? undefined;
  };
  const handle = (event: SubmitEvent) => {
    event.preventDefault();
    const data = new FormData(event.currentTarget as HTMLFormElement);
    const text = (name: string) => `${data.get(name) ?? ""}`;
    const list = (name: string) =>
      text(name)
        .split(/[,，\n]/)
        .map((item) => item.trim())
        .filter(Boolean);
    if (action.isBusy || isBlocked) return;
    action.run(async () => {
      setSaved(false);
      await onSubmit({ text, list, has: (name) => data.has(name), data });
      setSaved(true);
    });
  };
  return (
    <form class="stack padded" onSubmit={handle} ref={form}>
      {children}
      <div class="form-footer">
        {confirms && isSaved && (
          <Callout tone="ok" icon="check">
            {t("Saved.")}
          </Callout>
        )}
        <Failure error={action.error} labelOf={labelOf} />
        <button
          type="submit"
          class={`button large push ${isDangerous ? "destructive" : "primary"}`}
          aria-disabled={action.isBusy || isBlocked}
          disabled={isBlocked}
        >
          {submit}
        </button>
      </div>
    </form>
  );
}

const reveal = (element: HTMLElement | null) => element?.querySelector("button")?.focus();

/**
 * It closes after `onSubmit`, unless it `staysOpen` or that has opened another dialog. It asks
 * before it discards what was typed into a text area.
 */
export function FormDialog({
  title,
  staysOpen,
  onSubmit,
  ...rest
}: FormProps & { title: string; staysOpen?: boolean }) {
  const [text, setText] = useState<"saved" | "edited" | "at risk">("saved");
  const submit = async (values: Values) => {
    const own = dialog.value;
    await onSubmit(values);
    setText("saved");
    if (dialog.value === own && !staysOpen) closeDialog();
  };
  return (
    <Dialog title={title} onDismiss={text === "saved" ? undefined : () => setText("at risk")}>
      {text === "at risk" && (
        <div class="notice row wrap warn" role="alert" ref={reveal}>
          <b>{t("Discard your changes?")}</b>
          <Button kind="push" onClick={() => setText("edited")}>
            {t("Keep editing")}
          </Button>
          <Button kind="danger" onClick={closeDialog}>
            {t("Discard")}
          </Button>
        </div>
      )}
      <div onInput={({ target }) => target instanceof HTMLTextAreaElement && setText("edited")}>
        <Form {...rest} onSubmit={submit} />
      </div>
    </Dialog>
  );
}

export const openConfirmation = (
  title: string,
  text: string,
  run: () => Promise<unknown>,
  submit = title,
) =>
  dialog.set(
    <FormDialog title={title} submit={submit} isDangerous onSubmit={run}>
      <p>{text}</p>
    </FormDialog>,
  );

/** A button that asks before it runs. `title` is its text, and that of the confirmation. */
export const DangerButton = (props: {
  title: string;
  warning: string;
  disabled?: boolean;
  run: () => Promise<unknown>;
}) => (
  <Button
    kind="danger"
    disabled={props.disabled}
    onClick={() => openConfirmation(props.title, props.warning, props.run)}
  >
    {props.title}
  </Button>
);

interface FieldProps {
  label: string;
  name: string;
  value?: string;
  hint?: string;
  type?: string;
  pattern?: string;
  maxLength?: number;
  required?: boolean;
  autocomplete?: string;
  options?: string[];
}

export const Field = ({
  label,
  hint,
  value,
  options,
  type = "text",
  autocomplete = "off",
  ...rest
}: FieldProps) => (
  <label class="field">
    <span>{label}</span>
    <input
      class="input"
      dir="auto"
      defaultValue={value}
      list={options && `${rest.name}-options`}
      autocomplete={autocomplete}
      type={type as "text"}
      {...rest}
    />
    {options && (
      <datalist id={`${rest.name}-options`}>
        {options.map((option) => (
          <option key={option} value={option} />
        ))}
      </datalist>
    )}
    {hint && <span class="small muted">{hint}</span>}
  </label>
);

export const Choice = (props: {
  label: string;
  name: string;
  value: string;
  options: string[][];
  required?: boolean;
  onChange?: (value: string) => void;
}) => (
  <label class="field">
    <span>{props.label}</span>
    <select
      class="input"
      name={props.name}
      required={props.required}
      onChange={({ currentTarget }) => props.onChange?.(currentTarget.value)}
    >
      {props.options.map(([value, text]) => (
        <option key={value} value={value} selected={value === props.value}>
          {text}
        </option>
      ))}
    </select>
  </label>
);

export const Check = (props: { label: string; name: string; checked?: boolean }) => (
  <label class="row check">
    <input type="checkbox" name={props.name} defaultChecked={props.checked} />
    {props.label}
  </label>
);
