// The frame of a page, forms, and the states that all pages share.
import { useEffect, useState } from "preact/hooks";
import { Button, Callout, type Children, Dialog, Empty, Icon } from "ui";
import { type Problem, type Query, useAction } from "ui/query";
import { Store } from "ui/router";
import { t } from "./language";

/** The open dialog. It lives outside the page, so that a refresh cannot remove it. */
export const dialog = new Store<Children>(null);
export const closeDialog = () => dialog.set(null);

/** Renders again each second, and returns the time. */
export function useNow(): number {
  const [, setTicks] = useState(0);
  useEffect(() => {
    const timer = setInterval(() => setTicks((ticks) => ticks + 1), 1000);
    return () => clearInterval(timer);
  }, []);
  return Date.now();
}

export function useTitle(title: string) {
  useEffect(() => {
    document.title = `${title} · Voxmesh Desk`;
  }, [title]);
}

export function Page(props: { title: string; tools?: Children; children: Children }) {
  useTitle(props.title);
  return (
    <main class="pane wide" id="content" tabIndex={-1}>
      <header class="topbar">
        <h1>{props.title}</h1>
        {props.tools}
      </header>
      {/* biome-ignore lint/a11y/noNoninteractiveTabindex: it scrolls */}
      <div class="page stack scroll" tabIndex={0}>
        {props.children}
      </div>
    </main>
  );
}

export const Tabs = (props: { path: string; tabs: Record<string, string> }) => (
  <nav class="tabs" aria-label={t("Sections")}>
    {Object.entries(props.tabs).map(([href, name]) => (
      <a key={href} href={href} aria-current={href === props.path ? "page" : undefined}>
        {name}
      </a>
    ))}
  </nav>
);

/** The server's own words are English, so its common refusals are translated by their reason. */
function describe({ message, fix, reason }: Problem): string {
  const known: Record<string, string> = {
    LOGIN_FAILED: t("The address or the password is wrong."),
    CODE_REQUIRED: t("Enter the current code of your authenticator app."),
    THROTTLED: t("There were too many attempts. Try again later."),
    VERSION_MISMATCH: t("Somebody else has changed this. Open it again."),
    NUMBER_TAKEN: t("Another contact has this number. Merge the two instead."),
    LEGAL_HOLD: t("This contact has a legal hold."),
    ASSIGNED: t("Another agent has this conversation."),
    NEW_MESSAGE: t("The customer has just written again."),
    OPTED_OUT: t("The customer wants no more SMS."),
    WINDOW_CLOSED: t("The reply window has closed."),
    DATABASE: t("The database does not respond. Calls go on without it."),
  };
  const sentence = (text: string) =>
    text.replace(/^./, (first) => first.toUpperCase()).replace(/[^.。]$/, "$&.");
  return known[reason] ?? `${sentence(message.replace(/^\w*Error: /, ""))} ${sentence(fix ?? "")}`;
}

export const Failure = ({ error }: { error?: Problem }) =>
  error && (
    <Callout tone="danger">
      <span class="lines">{describe(error)}</span>
    </Callout>
  );

/** Renders a response, or why there is none. Old data stays, under a warning, while requests fail. */
export function Loaded<T>({
  query,
  children,
}: {
  query: Query<T>;
  children: (data: T) => Children;
}) {
  const { data, error } = query;
  if (error?.status === 404) return <Empty icon="search" title={t("Not found")} />;
  if (error?.status === 403)
    return (
      <Empty icon="lock" title={t("You may not see this")}>
        <p>{describe(error)}</p>
      </Empty>
    );
  if (error && !data)
    return (
      <Empty icon="alert" tone="danger" title={t("This could not be loaded")}>
        <p>{describe(error)}</p>
        <Button onClick={query.refresh}>{t("Try again")}</Button>
      </Empty>
    );
  if (!data)
    return (
      <div class="skeleton" role="status">
        <span class="hidden">{t("Loading")}</span>
        <i />
        <i />
        <i />
      </div>
    );
  return (
    <>
      {error && <Callout tone="warn">{describe(error)}</Callout>}
      {children(data)}
    </>
  );
}

/** The cursor of a list, and the buttons that move it. */
export function usePager() {
  const [cursors, setCursors] = useState<string[]>([]);
  const buttons = (next: string | null) =>
    (next || cursors.length > 0) && (
      <div class="row pager">
        <Button
          kind="push"
          disabled={cursors.length === 0}
          onClick={() => setCursors(cursors.slice(0, -1))}
        >
          {t("Previous")}
        </Button>
        <Button disabled={!next} onClick={() => setCursors([...cursors, next ?? ""])}>
          {t("Next")}
        </Button>
      </div>
    );
  return { cursor: cursors.at(-1), buttons };
}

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
  onSubmit: (values: Values) => Promise<unknown>;
  children?: Children;
}

export function Form({ submit, isDangerous, onSubmit, children }: FormProps) {
  const action = useAction();
  const handle = (event: SubmitEvent) => {
    event.preventDefault();
    const data = new FormData(event.currentTarget as HTMLFormElement);
    const text = (name: string) => `${data.get(name) ?? ""}`;
    const list = (name: string) =>
      text(name)
        .split(/[,，\n]/)
        .map((item) => item.trim())
        .filter(Boolean);
    if (!action.isBusy)
      action.run(() => onSubmit({ text, list, has: (name) => data.has(name), data }));
  };
  return (
    <form class="stack padded" onSubmit={handle}>
      {children}
      <Failure error={action.error} />
      <button
        type="submit"
        class={`button large push ${isDangerous ? "destructive" : "primary"}`}
        aria-disabled={action.isBusy}
      >
        {submit}
      </button>
    </form>
  );
}

/** It closes after `onSubmit`, unless it `staysOpen` or that has opened another dialog. */
export function FormDialog({
  title,
  staysOpen,
  onSubmit,
  ...rest
}: FormProps & { title: string; staysOpen?: boolean }) {
  const submit = async (values: Values) => {
    const own = dialog.value;
    await onSubmit(values);
    if (dialog.value === own && !staysOpen) closeDialog();
  };
  return (
    <Dialog title={title} onClose={closeDialog}>
      <Form {...rest} onSubmit={submit} />
    </Dialog>
  );
}

export const openConfirmation = (title: string, text: string, run: () => Promise<unknown>) =>
  dialog.set(
    <FormDialog title={title} submit={title} isDangerous onSubmit={run}>
      <p>{text}</p>
    </FormDialog>,
  );

interface FieldProps {
  label: string;
  name: string;
  value?: string;
  hint?: string;
  type?: string;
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
}) => (
  <label class="field">
    <span>{props.label}</span>
    <select class="input" name={props.name}>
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

export const DownloadLink = (props: { href: string; children: Children }) => (
  <a class="button" href={props.href} download>
    <Icon name="save" />
    {props.children}
  </a>
);
