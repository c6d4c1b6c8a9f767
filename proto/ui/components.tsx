// Components that know nothing about the mesh. Their styles are in base.css and components.css.
import type { ComponentChildren as Children } from "preact";
import { useEffect, useId, useLayoutEffect, useRef, useState } from "preact/hooks";
import { Store, useStore } from "./hooks";
import { Icon, type IconName } from "./icons";

export type { Children };

/** The words of these components, which an application may translate. */
export const labels = {
  close: "Close",
  copied: "Copied",
  copyRefused: "The browser refused to copy",
  copyCommand: "Copy the command",
  previous: "Previous",
  next: "Next",
  of: "of",
  theme: "Theme",
  system: "System",
  light: "Light",
  dark: "Dark",
};

/** Sets the color and the shape of a status. */
export type Tone = "ok" | "warn" | "danger" | "busy" | "idle";
export interface State {
  tone: Tone;
  word: string;
}

export const Status = ({ tone, word }: State) => <span class={`status ${tone}`}>{word}</span>;
export const Badge = ({ tone, word }: State) => <span class={`badge ${tone}`}>{word}</span>;

export function Callout(props: { tone: Tone; icon?: IconName; children: Children }) {
  return (
    <div class={`callout ${props.tone}`} role={props.tone === "danger" ? "alert" : undefined}>
      <Icon name={props.icon ?? "alert"} />
      <p>{props.children}</p>
    </div>
  );
}

interface CardProps {
  title: string;
  icon?: IconName;
  note?: Children;
  tools?: Children;
  footer?: Children;
  class?: string;
  children: Children;
}

export function Card({ title, icon, note, tools, footer, children, ...rest }: CardProps) {
  return (
    <section class={`card ${rest.class ?? ""}`}>
      <header>
        {icon && <Icon name={icon} />}
        <h2>{title}</h2>
        {note && <span class="muted truncate">{note}</span>}
        {tools && <div class="row push tools">{tools}</div>}
      </header>
      {children}
      {footer && <footer>{footer}</footer>}
    </section>
  );
}

/** What a card or page shows in place of its content. */
export function Empty(props: { icon: IconName; title: string; tone?: Tone; children?: Children }) {
  return (
    <div class="empty" role={props.tone === "danger" ? "alert" : undefined}>
      <span class={`avatar ${props.tone ?? ""}`}>
        <Icon name={props.icon} />
      </span>
      <b>{props.title}</b>
      {props.children}
    </div>
  );
}

export const Skeleton = ({ label }: { label: string }) => (
  <div class="skeleton" role="status">
    <span class="hidden">{label}</span>
    <i />
    <i />
    <i />
  </div>
);

interface ButtonProps {
  kind?: string;
  icon?: IconName;
  label?: string;
  disabled?: boolean;
  onClick: () => void;
  children?: Children;
}

/** A button that keeps the focus when it becomes disabled. */
export function Button({ kind = "", icon, label, disabled, onClick, children }: ButtonProps) {
  return (
    <button
      type="button"
      class={`button ${kind}`}
      aria-label={label}
      title={label}
      aria-disabled={disabled}
      onClick={() => disabled || onClick()}
    >
      {icon && <Icon name={icon} />}
      {children}
    </button>
  );
}

export function CopyButton({ text, label }: { text: string; label: string }) {
  const [outcome, setOutcome] = useState("");
  const copy = async () => {
    try {
      await navigator.clipboard.writeText(text);
      setOutcome(labels.copied);
    } catch {
      setOutcome(labels.copyRefused);
    }
    setTimeout(() => setOutcome(""), 2000);
  };
  const icon = outcome === "" ? "copy" : outcome === labels.copied ? "check" : "alert";
  return (
    <>
      <Button kind="quiet square copy" icon={icon} label={label} onClick={copy} />
      <span class="hidden" role="status">
        {outcome}
      </span>
    </>
  );
}

/** A command to copy. Build its text with `shell` of text.ts. */
export const Command = ({ text }: { text: string }) => (
  <div class="command">
    <code>{text}</code>
    <CopyButton text={text} label={labels.copyCommand} />
  </div>
);

interface ChoiceProps<T extends string> {
  label: string;
  options: Record<T, string>;
  value: string;
  onChange: (value: T) => void;
}

export function Segmented<T extends string>({ label, options, value, onChange }: ChoiceProps<T>) {
  return (
    <fieldset class="segmented" aria-label={label}>
      {(Object.keys(options) as T[]).map((key) => (
        <button key={key} type="button" aria-pressed={key === value} onClick={() => onChange(key)}>
          {options[key]}
        </button>
      ))}
    </fieldset>
  );
}

export const optionsOf = (names: string[]) => Object.fromEntries(names.map((name) => [name, name]));

/** Options that offer some names, or none of them. */
export const anyOf = (any: string, names: string[]) => ({ "": any, ...optionsOf(names) });

export function Select({ label, options, value, onChange }: ChoiceProps<string>) {
  // A value from a link may be one that the list lacks.
  const all = Object.hasOwn(options, value) ? options : { ...options, [value]: value };
  return (
    <select
      class="input"
      aria-label={label}
      value={value}
      onChange={(event) => onChange(event.currentTarget.value)}
    >
      {Object.entries(all).map(([key, text]) => (
        <option key={key} value={key}>
          {text}
        </option>
      ))}
    </select>
  );
}

interface InputProps {
  label: string;
  placeholder?: string;
  value: string;
  onInput: (value: string) => void;
}

export function Input({ label, placeholder = label, value, onInput }: InputProps) {
  return (
    <input
      class="input"
      aria-label={label}
      placeholder={placeholder}
      value={value}
      maxLength={256}
      autocomplete="off"
      spellcheck={false}
      onInput={(event) => onInput(event.currentTarget.value)}
    />
  );
}

/** The open dialog. It lives outside the page, so that a refresh cannot remove it. */
export const dialog = new Store<Children>(null);
export const closeDialog = () => dialog.set(null);
export const OpenDialog = () => <>{useStore(dialog)}</>;

interface DialogProps {
  title: string;
  /** Runs in place of closing. Browsers close the dialog anyway at a second Escape in a row. */
  onDismiss?: () => void;
  children: Children;
}

/** A modal dialog. The browser traps the focus in it, and returns it afterwards. */
export function Dialog({ onDismiss, ...props }: DialogProps) {
  const dismiss = onDismiss ?? closeDialog;
  const ref = useRef<HTMLDialogElement>(null);
  const id = useId();
  useLayoutEffect(() => {
    const dialog = ref.current;
    dialog?.showModal();
    dialog?.querySelector("input")?.focus();
    return () => dialog?.close();
  }, []);
  return (
    <dialog
      ref={ref}
      class="card"
      aria-labelledby={id}
      // `close` is queued: the next key, or the next dialog, may come before it.
      onCancel={(event) => {
        if (onDismiss) event.preventDefault();
        dismiss();
      }}
      onClose={(event) => event.currentTarget.isConnected && closeDialog()}
    >
      <header>
        <h2 id={id}>{props.title}</h2>
        <Button kind="quiet square push" icon="close" label={labels.close} onClick={dismiss} />
      </header>
      {props.children}
    </dialog>
  );
}

/** A box that scrolls, also by keyboard, if its content does not fit. */
export const Scroll = ({ label, children }: { label: string; children: Children }) => (
  // biome-ignore lint/a11y: a scrolling box needs the focus, and is no landmark
  <div class="scroll" role="group" aria-label={label} tabIndex={0}>
    {children}
  </div>
);

/** A heading and the cell of a row. Headings that begin with `#` are of right-aligned columns. */
export type Columns<T> = Record<string, (row: T) => Children>;

/** A button without its handler is disabled. */
export const Pager = (props: {
  onPrevious?: () => void;
  onNext?: () => void;
  children?: Children;
}) => (
  <div class="row pager">
    {props.children}
    <Button kind="push" disabled={!props.onPrevious} onClick={() => props.onPrevious?.()}>
      {labels.previous}
    </Button>
    <Button disabled={!props.onNext} onClick={() => props.onNext?.()}>
      {labels.next}
    </Button>
  </div>
);

export interface TableProps<T> {
  label: string;
  rows: T[];
  /** Default: the field `id`. */
  id?: (row: T) => string | number;
  columns: Columns<T>;
  empty?: Children;
  pageSize?: number;
}

/** A table that renders one page of its rows at a time. */
export function Table<T>({ label, rows, id, columns, empty, pageSize = 50 }: TableProps<T>) {
  const [wanted, setPage] = useState(0);
  if (rows.length === 0) return <>{empty}</>;
  const last = Math.ceil(rows.length / pageSize) - 1;
  const page = Math.min(wanted, last);
  const shown = rows.slice(page * pageSize, (page + 1) * pageSize);
  const align = (heading: string) => (heading.startsWith("#") ? "num" : undefined);
  return (
    <>
      <Scroll label={label}>
        <table aria-label={label}>
          <thead>
            <tr>
              {Object.keys(columns).map((name) => (
                <th key={name} scope="col" class={align(name)}>
                  {name.replace("#", "")}
                </th>
              ))}
            </tr>
          </thead>
          <tbody>
            {shown.map((row) => (
              <tr key={id ? id(row) : (row as { id: string }).id}>
                {Object.entries(columns).map(([name, cell]) => (
                  <td key={name} class={align(name)}>
                    {cell(row) ?? <span class="muted">–</span>}
                  </td>
                ))}
              </tr>
            ))}
          </tbody>
        </table>
      </Scroll>
      {last > 0 && (
        <Pager
          onPrevious={page > 0 ? () => setPage(page - 1) : undefined}
          onNext={page < last ? () => setPage(page + 1) : undefined}
        >
          <span class="muted small">
            {page * pageSize + 1}–{page * pageSize + shown.length} {labels.of} {rows.length}
          </span>
        </Pager>
      )}
    </>
  );
}

/** Names and values; entries without a value are left out. */
export function Properties(props: { class?: string; of: Record<string, Children> }) {
  const entries = Object.entries(props.of).filter(([, value]) => value || value === 0);
  return (
    <dl class={props.class ?? "details"}>
      {entries.map(([name, value]) => (
        <div key={name}>
          <dt>{name}</dt>
          <dd>{value}</dd>
        </div>
      ))}
    </dl>
  );
}

export function Figure(props: {
  name: string;
  value: Children;
  unit?: string;
  chart?: Children;
  children?: Children;
}) {
  return (
    <div>
      <dt>{props.name}</dt>
      <dd class="value">
        {props.value ?? "–"}
        {props.value !== undefined && <small>{props.unit}</small>}
        {props.chart}
      </dd>
      <dd class="note row">{props.children}</dd>
    </div>
  );
}

export const Meter = ({ share, tone }: { share: number; tone?: Tone }) => (
  <svg class={`meter ${tone ?? ""}`} aria-hidden="true">
    <rect width={`${Math.min(100, share * 100)}%`} height="4" rx="2" />
  </svg>
);

export interface Size {
  width: number;
  height: number;
}

/** Renders a drawing at the pixel size of its box, so that its text never scales. */
export function Sized(props: { class: string; children: (size: Size) => Children }) {
  const ref = useRef<HTMLDivElement>(null);
  const [size, setSize] = useState<Size>();
  useEffect(() => {
    // Drawing can resize the box, which is an error while the observer runs.
    const observer = new ResizeObserver(([entry]) =>
      requestAnimationFrame(() => setSize(entry?.contentRect)),
    );
    if (ref.current) observer.observe(ref.current);
    return () => observer.disconnect();
  }, []);
  return (
    <div ref={ref} class={props.class}>
      {size && size.width > 0 && props.children(size)}
    </div>
  );
}

/** Applies the theme that this browser has chosen, or else the system's. */
export function applyTheme(theme = localStorage.getItem("theme") ?? "system"): string {
  document.documentElement.dataset.theme = theme;
  return theme;
}

export function ThemeSwitch() {
  const [theme, setTheme] = useState(() => applyTheme());
  const choose = (theme: string) => {
    localStorage.setItem("theme", theme);
    setTheme(applyTheme(theme));
  };
  const options = { system: labels.system, light: labels.light, dark: labels.dark };
  return <Segmented label={labels.theme} options={options} value={theme} onChange={choose} />;
}
