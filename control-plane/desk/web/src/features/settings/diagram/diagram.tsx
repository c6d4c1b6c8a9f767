// The editor of menus and flows: the diagram, and beside it the form of the selected step.
import { useContext, useEffect, useRef, useState } from "preact/hooks";
import { Button, type Children, dialog, type IconName } from "ui";
import type { BodyProps } from "../editor/sections";
import { FieldError, FormContext, Labelled, useError } from "../form/context";
import { Options } from "../form/controls";
import { Folded, Grid } from "../form/field";
import { asText, asValues, type Fields, type Json, type Values, withKey } from "../form/shape";
import { type Message, t } from "../language";
import { Canvas, type StepView } from "./canvas";
import { DeletionDialog } from "./deletion";
import { type ExitsOf, exitsTo, linksOf, replaceStep, START, unusedName } from "./graph";

const LABEL_CHARS_MAX = 30;
const FLOW_STEP_ID = /^\w+$/;
/** An RFC 1123 label. */
const MENU_STEP_ID = /^[a-z\d]([a-z\d-]{0,61}[a-z\d])?$/;

export interface StepKind {
  title: Message;
  icon: IconName;
  /** Its fields, separated by spaces. Others show only if they have a value. */
  keys: string;
  initial: Values;
}

/** What tells menus from flows. */
export interface Grammar {
  kinds: Record<string, StepKind>;
  kindOf: (step: Values, name: string) => string;
  summaryOf: (step: Values) => string;
  /** What a step says or asks before the customer chooses. */
  promptOf: (step: Values) => string;
  exitsOf: ExitsOf;
  /** The top-level fields that are not folded. */
  keys: string;
  /** The top-level fields that it has no use for. They show only if they have a value. */
  unused?: string;
  /** The folded fields of every step. */
  advanced: string;
  /** Fields that have a control of their own, which comes first. */
  own?: {
    keys: string[];
    render: (step: Values, name: string, set: (step: Values) => void) => Children;
  };
}

interface FormProps {
  fields: Fields;
  keys: string;
  /** Default: all others. */
  folded?: string;
  hidden: string[];
  path: string[];
  names: string[];
  values: Values;
  onChange: (key: string, value: Json) => void;
}

function PartlyFolded({ fields, keys, folded, hidden, ...grid }: FormProps) {
  const [given] = useState(Object.keys(grid.values));
  const shown = [...new Set([...keys.split(" "), ...given])].filter((key) => !hidden.includes(key));
  const rest = (folded?.split(" ") ?? Object.keys(fields)).filter(
    (key) => !shown.includes(key) && !hidden.includes(key),
  );
  return (
    <>
      <Grid {...grid} fields={fields} only={shown} />
      {rest.length > 0 && (
        <Folded title={t("Advanced")} paths={rest.map((key) => [...grid.path, key])}>
          <Grid {...grid} fields={fields} only={rest} />
        </Folded>
      )}
    </>
  );
}

interface StepProps {
  name: string;
  form: string;
  grammar: Grammar;
  fields: Fields;
  steps: Values;
  onChange: (step: Values) => void;
  onRename: (name: string) => void;
}

function StepForm({ name, form, grammar, fields, steps, onChange, onRename }: StepProps) {
  const step = asValues(steps[name]);
  const kind = grammar.kindOf(step, name);
  const keys = grammar.kinds[kind]?.keys ?? "";
  const { own } = grammar;
  const path = ["steps", name];
  const { kinds = {}, add } = useContext(FormContext).steps ?? {};
  const [isIdRefused, setIdRefused] = useState(false);
  const separator = form === "flow" ? "_" : "-";
  const idPattern = form === "flow" ? FLOW_STEP_ID : MENU_STEP_ID;
  const rename = (input: HTMLInputElement) => {
    const typed = input.value.trim().toLowerCase().replace(/\s+/g, separator);
    const isRefused = typed !== "" && !idPattern.test(typed);
    setIdRefused(isRefused);
    if (typed && !isRefused && typed !== name) onRename(unusedName(steps, typed));
    else input.value = name;
  };
  const changeKind = (chosen: StepKind) => {
    const all = chosen.keys.split(" ").flatMap((key) => (own?.keys.includes(key) ? own.keys : key));
    const kept = Object.entries(step).filter(([key]) => [...all, "branches"].includes(key));
    onChange({ ...chosen.initial, ...Object.fromEntries(kept) });
  };
  return (
    <>
      <FieldError message={useError(path, false)} />
      <div class="fields two">
        <Labelled path={["step-name"]} names={[]} label={t("ID (optional)")}>
          {(attributes) => (
            <>
              <input
                class="input"
                autocomplete="off"
                key={name}
                defaultValue={name}
                readOnly={name === START}
                onChange={({ currentTarget }) => rename(currentTarget)}
                {...attributes}
              />
              {isIdRefused && (
                <span role="alert">
                  <FieldError
                    message={t(
                      "Use only a-z, 0-9 and “{0}” between them. The step keeps the ID {1}.",
                      separator,
                      name,
                    )}
                  />
                </span>
              )}
            </>
          )}
        </Labelled>
        <Labelled path={["step-kind"]} names={[]} label={t("Kind")}>
          {(attributes) => (
            <select
              class="input"
              value={kind}
              onChange={({ currentTarget }) =>
                changeKind(grammar.kinds[currentTarget.value] as StepKind)
              }
              {...attributes}
            >
              <Options of={kinds} />
            </select>
          )}
        </Labelled>
      </div>
      {keys.includes("next") && (
        <Button
          kind="link add"
          icon="plus"
          onClick={() => add?.("say", (next) => onChange({ ...step, next }), asText(step.next))}
        >
          {t("Add a step after this one")}
        </Button>
      )}
      {own?.keys.some((key) => keys.split(" ").includes(key) || key in step) &&
        own.render(step, name, onChange)}
      <PartlyFolded
        key={kind}
        {...{ fields, keys, path }}
        folded={grammar.advanced}
        hidden={own?.keys ?? []}
        names={[form, "steps"]}
        values={step}
        // Without the key of its kind, the step would become another.
        onChange={(key, value) =>
          onChange(
            withKey(
              step,
              key,
              value ?? (key === kind && typeof step[key] === "string" ? "" : undefined),
            ),
          )
        }
      />
    </>
  );
}

export function Diagram(props: BodyProps & { grammar: Grammar }) {
  const { form, fields, values, grammar, isReadOnly } = props;
  const steps = asValues(values.steps);
  const { error } = useContext(FormContext);
  // Renaming keeps the form, and so the focus. Selecting replaces it.
  const [selection, setSelection] = useState({ name: "", count: 0 });
  const selected = Object.hasOwn(steps, selection.name) ? selection.name : undefined;
  const heading = useRef<HTMLHeadingElement>(null);
  useEffect(() => void (selection.count > 0 && heading.current?.focus()), [selection.count]);
  const select = (name: string) => setSelection({ name, count: selection.count + 1 });
  const changeSteps = (change: (steps: Values) => Values) =>
    props.onUpdate("steps", (it) => change(asValues(it)));
  const replace = (name: string, newName?: string) =>
    changeSteps((it) => replaceStep(it, grammar.exitsOf, name, newName));
  const remove = (name: string) => {
    const exits = exitsTo(steps, grammar.exitsOf, name);
    const onDelete = (prompting = START) => {
      replace(name);
      select(prompting);
    };
    if (exits.length === 0) return onDelete();
    dialog.set(
      <DeletionDialog {...{ name, steps, exits, onDelete }} promptOf={grammar.promptOf} />,
    );
  };
  /** The new step leads on to the one whose place it takes. */
  const add = (kind: string, link: (name: string) => void, next: string) => {
    const { initial, keys = "" } = grammar.kinds[kind] ?? {};
    const name = unusedName(steps, kind);
    link(name);
    changeSteps((it) => ({
      ...it,
      [name]: next && keys.includes("next") ? { ...initial, next } : initial,
    }));
    select(name);
  };
  const kinds = Object.fromEntries(
    Object.entries(grammar.kinds).map(([kind, { title }]) => [kind, t(title)]),
  );
  const [section, faulty] = error?.path.split(".") ?? [];
  const hasStepError = section === "steps" && Object.hasOwn(steps, faulty ?? "");
  const viewOf = (name: string): StepView => {
    const step = asValues(steps[name]);
    const kind = grammar.kindOf(step, name);
    const own = hasStepError && faulty === name ? error?.message : undefined;
    return {
      icon: grammar.kinds[kind]?.icon ?? "note",
      title: kinds[kind] ?? "",
      summary: grammar.summaryOf(step),
      error: own,
    };
  };
  const names = Object.keys(steps);
  const labelOf = (name: string) => {
    const { title, summary } = viewOf(name);
    return `${name} · ${summary.split(" · ")[0]?.slice(0, LABEL_CHARS_MAX) || title}`;
  };
  const labels = Object.fromEntries(names.map((name) => [name, labelOf(name)]));
  const unused = grammar.unused?.split(" ").filter((key) => !(key in values)) ?? [];
  const stepShape = fields.steps?.type === "map" ? fields.steps.item : undefined;
  return (
    <div class="diagram">
      <Canvas
        views={Object.fromEntries(names.map((name) => [name, viewOf(name)]))}
        links={linksOf(steps, grammar.exitsOf)}
        selected={selected}
        onSelect={select}
        tools={
          <>
            <button
              type="button"
              class={`button general ${selected ? "" : "pressed"} ${error && !hasStepError ? "has-error" : ""}`}
              aria-pressed={!selected}
              onClick={() => select("")}
            >
              {t("General")}
            </button>
            {props.undoButtons}
            <span class="small secondary">
              {t("Select a step to change it, or to add one after it.")}
            </span>
          </>
        }
      />
      {/* biome-ignore lint/a11y/noNoninteractiveTabindex: it scrolls */}
      <section class="step-form scroll" aria-labelledby="step-title" tabIndex={0}>
        <h2 id="step-title" class="truncate" ref={heading} tabIndex={-1}>
          {selected ? <code>{selected}</code> : t("General")}
        </h2>
        <FormContext value={{ error, steps: { labels, kinds, add } }}>
          <fieldset key={selection.count} class="stack" disabled={isReadOnly}>
            {selected && stepShape?.type === "object" ? (
              <>
                <StepForm
                  {...{ form, grammar, steps }}
                  name={selected}
                  fields={stepShape.fields}
                  onChange={(step) => changeSteps((it) => ({ ...it, [selected]: step }))}
                  onRename={(name) => {
                    replace(selected, name);
                    setSelection({ ...selection, name });
                  }}
                />
                {selected !== START && (
                  <Button kind="danger push" onClick={() => remove(selected)}>
                    {t("Delete step")}
                  </Button>
                )}
              </>
            ) : (
              <>
                {props.nameField}
                <PartlyFolded
                  {...{ fields, values }}
                  keys={grammar.keys}
                  hidden={["steps", ...unused]}
                  path={[]}
                  names={[form]}
                  onChange={props.onChange}
                />
              </>
            )}
          </fieldset>
        </FormContext>
      </section>
    </div>
  );
}
