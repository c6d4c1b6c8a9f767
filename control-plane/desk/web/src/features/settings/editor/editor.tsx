// The page that edits one document or telephony object, as a form or as TOML.

import type { ComponentType } from "preact";
import { useEffect, useMemo, useRef, useState } from "preact/hooks";
import { Badge, Button, Callout, type Children, dialog, Icon, Skeleton } from "ui";
import { asProblem, ONCE, type Problem } from "ui/query";
import { navigate } from "ui/router";
import { request, useQuery } from "../../../platform/api";
import { DangerButton } from "../../../platform/form";
import { isEnter } from "../../../platform/keys";
import { language } from "../../../platform/language";
import { ServerText, serverText } from "../../../platform/language/server";
import { displayName } from "../../../platform/names";
import { Failure, Page, useTitle } from "../../../platform/page";
import { FormContext, Labelled } from "../form/context";
import { type Fields, formFields, type Json, type Values, withKey } from "../form/shape";
import { reword } from "../form/wording";
import { type Message, t } from "../language";
import { asNamed, backendOf, type Kind } from "./backends";
import type { Subject } from "./differences";
import {
  convert,
  type Draft,
  keptName,
  locate,
  type Opened,
  refreshLists,
  useDraft,
} from "./draft";
import { Comparison, HistoryDialog } from "./history";
import { useLeavingQuestion } from "./leaving";
import { findByName, NAME_CHARS_MAX, newId, RenameButton, storeName } from "./naming";
import { SecretFields, secretsOf, toWrite } from "./secrets";
import { type BodyProps, Sections } from "./sections";
import { UndoButtons, useUndo } from "./undo";

/** Long enough for a render and its effects. */
const REVEAL_DELAY_MS = 120;

export interface EditorProps {
  kind: Kind;
  /** Of the stored object, or a proposal for a new one. */
  name: string;
  /** The title of a new object. Without it, `name` is the id. */
  newTitle?: string;
  /** The name of a new object, in place of its id, for those who do not read English. */
  proposal?: string;
  /** Default: the name. */
  title?: string;
  /** What it begins with if nothing is stored: a text, and values that replace those in it. */
  preset?: string;
  initial?: Values;
  /** A text whose top-level keys apply where the object has none. */
  defaults?: string;
  /** The page that it belongs to, which also follows a deletion. */
  parent?: { href: string; title: string };
  canDelete?: boolean;
  /** Where to go after the first saving. */
  hrefOf?: (name: string) => string;
  onCreated?: (name: string) => void;
  tools?: (draft: Draft) => Children;
  /** A pane beside the editor. */
  side?: (draft: Draft, name: string) => Children;
  aside?: (state: {
    draft: Draft;
    values: Values;
    storedName?: string;
    version?: unknown;
  }) => Children;
  /** A diagram fills the page, is checked all the time, and is published. */
  Diagram?: ComponentType<BodyProps>;
  Body?: ComponentType<BodyProps>;
  /** With both of them, the diagram is for values that the body cannot show. */
  fitsBody?: (values: Values) => boolean;
  /** It offers no draft for the bot's tests. */
  hidesDrafts?: boolean;
  /** What the body edits outside the text. */
  extra?: { isEdited: boolean; save: (name: string) => Promise<void>; discard: () => void };
}

function NameField(props: { typed: string; onChange: (typed: string) => void }) {
  const { typed, onChange } = props;
  const input = useRef<HTMLInputElement>(null);
  useEffect(() => void (typed || input.current?.focus()), []);
  const hint = typed.trim() ? undefined : t("This is required.");
  return (
    <div class="fields">
      <Labelled path={["name"]} names={[]} label={t("Name")} hint={hint}>
        {(attributes) => (
          <input
            class="input"
            autocomplete="off"
            required
            dir="auto"
            maxLength={NAME_CHARS_MAX}
            ref={input}
            value={typed}
            onInput={({ currentTarget }) => onChange(currentTarget.value)}
            {...attributes}
          />
        )}
      </Labelled>
    </div>
  );
}

function TomlView({ text, onChange }: { text: string; onChange: (text: string) => void }) {
  const lines = text.split("\n").length;
  return (
    <div class="toml mono">
      <div aria-hidden="true">{Array.from({ length: lines }, (_, at) => at + 1).join("\n")}</div>
      <textarea
        class="editor mono"
        name="text"
        aria-label="TOML"
        rows={lines + 1}
        spellcheck={false}
        wrap="off"
        value={text}
        onInput={({ currentTarget }) => onChange(currentTarget.value)}
      />
    </div>
  );
}

type State = ReturnType<typeof useDraft>;

function Conflict(props: { state: State; subject: Subject; onOverwrite: () => void }) {
  const { state, subject, onOverwrite } = props;
  if (!state.conflict) return null;
  const { found, mine, isPending } = state.conflict;
  const theirs = (isPending && found.pending) || found.stored;
  return (
    <div class="conflict stack tight warn" role="alert">
      <b>
        {theirs
          ? t("Somebody else has changed this meanwhile.")
          : t("Somebody else has deleted this meanwhile.")}
      </b>
      <p>{t("Your input is still here. Saving it would make these changes to their version:")}</p>
      <Comparison subject={subject} before={theirs?.text ?? ""} after={mine} />
      <div class="row end wrap">
        <Button onClick={state.discard}>{t("Use their version")}</Button>
        <Button kind="danger" onClick={onOverwrite}>
          {t("Save my version")}
        </Button>
      </div>
    </div>
  );
}

/** For messages that speak of types or files. */
const PLAIN_ERRORS: [RegExp, Message][] = [
  [/it has no prompt in/, "Write its prompt in every language, or add a sound file."],
  [/expected u\d+/, "Enter a whole number, 0 or more."],
  [/missing field/, "This is required."],
];

const nameTaken = () => ({
  path: "name",
  label: "Name" as const,
  message: t("Something else has this name."),
});

function describeError(error: Problem | undefined, isNew: boolean, form: string, fields: Fields) {
  if (isNew && error?.reason === "VERSION_MISMATCH") return nameTaken();
  const found = locate(error);
  if (!found) return undefined;
  const { label, message } = reword(
    found,
    form,
    fields,
    t,
    language === "en" ? undefined : serverText,
  );
  const plain = PLAIN_ERRORS.find(([pattern]) => pattern.test(found.words))?.[1];
  return { path: found.path, label, message: plain ? t(plain) : message };
}

function ReadOnlyNotice({ set, problem }: Opened) {
  if (!set && !problem) return null;
  return (
    <div class="notice row warn">
      <Icon name="lock" />
      <p>
        {set ? (
          t(
            "This is kept in git, in the set {0}. Your operator can change it there, or release it.",
            set,
          )
        ) : (
          <ServerText text={problem} />
        )}
      </p>
    </div>
  );
}

function PendingNotice({ pending }: Pick<Opened, "pending">) {
  if (!pending) return null;
  return (
    <div class="notice row warn">
      <Icon name="note" />
      <p class="grow">
        {pending.isOutdated
          ? t("Somebody has published a change since this draft. Save it again, or discard it.")
          : t("This is a draft, which customers do not see yet.")}
      </p>
      <a class="link" href="/bot">
        {t("Test and publish it")}
      </a>
    </div>
  );
}

/** The objects whose next editor confirms their first saving. */
const created = new Set<string>();

function useSaving(props: EditorProps, state: State, onSaved: () => void) {
  const page = useRef<HTMLFormElement>(null);
  const [isSaved, setSaved] = useState(() => created.delete(`${props.kind}/${props.name}`));
  const save = async (overwrites = false, isPending?: boolean) => {
    if (state.isBusy) return;

    const name = await state.save(overwrites, isPending);
    setSaved(Boolean(name));
    if (!name) return setTimeout(showError);
    onSaved();
    if (!props.newTitle || !props.hrefOf) return;
    created.add(`${props.kind}/${name}`);
    navigate(props.hrefOf(name));
    props.onCreated?.(name);
  };
  /** A diagram first has to open the form that the field is in. */
  const reveal = (opener: string, field: string) => {
    page.current?.querySelector<HTMLElement>(`${opener}[aria-pressed=false]`)?.click();
    setTimeout(() => {
      const found = page.current?.querySelector<HTMLElement>(field);
      found?.scrollIntoView({ block: "center" });
      found?.focus({ preventScroll: true });
    }, REVEAL_DELAY_MS);
  };
  const showError = () => reveal(".has-error", "[aria-invalid], .field-error, .conflict");
  const showName = () => reveal(".general", "[name=name]");
  return { page, isSaved, save, showError, showName };
}

function OpenEditor(props: EditorProps & { opened: Opened; schemas: Record<string, unknown> }) {
  const { kind, opened, parent, newTitle, fitsBody, Body = Sections } = props;
  const isPlain = fitsBody?.(opened.draft.values);
  const origin = newTitle ? `new ${newTitle}` : props.name;
  const proposal = language === "en" ? undefined : props.proposal;
  const [typedName, setTypedName] = useState(
    () => keptName(kind, origin) ?? proposal ?? props.name,
  );
  const [typedSecrets, setTypedSecrets] = useState<string[]>([]);
  const named = asNamed(kind);
  const { ids = [] } = opened;
  // The name is stored after the object, so it must not be refused. A pasted one may have tabs.
  const typed = typedName
    .replace(/\p{Cc}/gu, " ")
    .slice(0, NAME_CHARS_MAX)
    .trim();
  const name = newTitle
    ? typed &&
      (named ? newId(named, typed === proposal ? props.name : typed, ids, props.name) : typed)
    : props.name;
  const isTaken = Boolean(newTitle && named && findByName(named, typed, ids));
  const lacksName = newTitle && (!name || isTaken);
  const saveRest = async (id: string) => {
    if (newTitle && named) await storeName(named, id, typed);
    await props.extra?.save(id);
  };
  const form =
    { channel: `${opened.draft.values.kind}`, settings: props.name }[kind as string] ?? kind;
  const fields = useMemo(() => formFields(props.schemas, form, kind === "channel"), [form]);
  const secrets = useRef(secretsOf(form, opened.draft.values));
  const state = useDraft({
    ...{
      kind,
      name,
      opened,
      isNew: Boolean(newTitle),
      checksAlways: Boolean(props.Diagram) && !isPlain,
    },
    origin,
    typedName,
    saveRest,
    secrets: toWrite(secrets.current, typedSecrets),
  });
  const { draft, stored } = state;
  const Diagram = isPlain && fitsBody?.(draft.values) ? undefined : props.Diagram;
  secrets.current = secretsOf(form, draft.values);
  const { page, isSaved, save, showError, showName } = useSaving(props, state, () =>
    setTypedSecrets([]),
  );
  const isEdited = state.isEdited || typedSecrets.some(Boolean) || Boolean(props.extra?.isEdited);
  const isReadOnly = Boolean(opened.set || opened.problem);
  const title = newTitle ?? props.title ?? displayName(kind, name);
  const error = isTaken ? nameTaken() : describeError(state.error, Boolean(newTitle), form, fields);
  const label = error?.path === "secret" ? secrets.current[0]?.label : error?.label;
  const values = { ...opened.defaults, ...draft.values };
  const storedName = stored && name;
  useTitle(title);
  useLeavingQuestion(isEdited, state.forget);
  // A key that is left out would show its default at once. Null is left out only on saving.
  const update = (key: string, change: (value: Json) => Json) =>
    state.setDraft((it) => {
      const empty = { string: "", number: null }[typeof opened.defaults[key] as string];
      return { ...it, values: withKey(it.values, key, change(it.values[key]) ?? empty) };
    });
  const undoing = useUndo(
    draft.values,
    (values) => state.setDraft((it) => ({ ...it, values })),
    state,
  );
  const body: BodyProps = {
    ...{ form, fields, values, storedName, onUpdate: update },
    onChange: (key, value) => update(key, () => value),
    nameField: newTitle && <NameField typed={typedName} onChange={setTypedName} />,
    secretFields: (
      <SecretFields
        secrets={secrets.current}
        typed={typedSecrets}
        isStored={Boolean(stored?.hasSecret)}
        onChange={setTypedSecrets}
      />
    ),
  };
  const aside = props.aside?.({ draft, values, storedName, version: stored?.version });
  const history = (
    <HistoryDialog
      object={`${kind}/${name}`}
      subject={{ form, fields }}
      current={stored?.text ?? ""}
      restore={isReadOnly ? undefined : state.restore}
    />
  );
  const remove = async (href: string) => {
    await backendOf(kind, name).remove(name, stored?.version);
    state.forget();
    refreshLists();
    navigate(href);
  };
  const discard = async () => {
    await state.discard();
    setTypedSecrets([]);
    props.extra?.discard();
  };
  const main = (
    <main class="pane editor-page" id="content" tabIndex={-1}>
      <header class="topbar">
        {parent && (
          <>
            <a class="secondary" href={parent.href}>
              {parent.title}
            </a>
            <Icon name="right" kind="small muted" />
          </>
        )}
        <h1 class="truncate">{title}</h1>
        {isEdited && <Badge tone="warn" word={t("Draft")} />}
        <span class="row push wrap">
          {!newTitle && named && <RenameButton kind={named} id={name} ids={ids} />}
          {!newTitle && (
            <Button icon="log" onClick={() => dialog.set(history)}>
              {t("Versions")}
            </Button>
          )}
          {props.tools?.(draft)}
          <button
            type="button"
            class="switch"
            role="switch"
            aria-checked={draft.isText}
            onClick={state.switchView}
          >
            {t("Edit as TOML")}
          </button>
        </span>
      </header>
      <ReadOnlyNotice {...opened} />
      <PendingNotice pending={state.pending} />
      {opened.wasDeleted && !stored && !state.pending && (
        <p class="notice row warn">{t("This was deleted. Save it to restore it.")}</p>
      )}
      <form
        ref={page}
        class="editor-form"
        noValidate
        onKeyDown={(event) => {
          // Enter in a field would publish a half-edited diagram.
          if (!Diagram || !isEnter(event) || !(event.target instanceof HTMLInputElement)) return;
          event.preventDefault();
          if (event.target.type === "text") event.target.dispatchEvent(new Event("change"));
        }}
        onSubmit={(event) => {
          event.preventDefault();
          if (lacksName) showName();
          else save();
        }}
      >
        <FormContext value={{ error }}>
          <Conflict state={state} subject={{ form, fields }} onOverwrite={() => save(true)} />
          {Diagram && !draft.isText ? (
            <Diagram {...body} isReadOnly={isReadOnly} undoButtons={<UndoButtons {...undoing} />} />
          ) : (
            // biome-ignore lint/a11y/noNoninteractiveTabindex: it scrolls
            <div class="editor-body scroll" tabIndex={0}>
              <fieldset class="stack" disabled={isReadOnly}>
                {draft.isText ? (
                  <>
                    {body.nameField}
                    <TomlView
                      text={draft.text}
                      onChange={(text) => state.setDraft({ ...draft, text })}
                    />
                    {body.secretFields}
                  </>
                ) : (
                  <Body {...body} />
                )}
              </fieldset>
              {aside && <aside class="stack">{aside}</aside>}
            </div>
          )}
        </FormContext>
        <footer class="row wrap">
          <div class="grow row" role="status">
            {label && !draft.isText ? (
              <Callout tone="danger">{`${t(label)}: ${error?.message}`}</Callout>
            ) : (
              !state.conflict && <Failure error={state.error} />
            )}
            {error && !draft.isText && (
              <Button kind="link" onClick={showError}>
                {t("Go to the field")}
              </Button>
            )}
            {isSaved && !isEdited && !state.error && (
              <Callout tone="ok" icon="check">
                {Diagram && !state.pending ? t("Published.") : t("Saved.")}
              </Callout>
            )}
          </div>
          {parent && props.canDelete && stored && !isReadOnly && (
            <DangerButton
              title={t("Delete")}
              warning={t("{0} stops working at once.", displayName(kind, name))}
              run={() => remove(parent.href)}
            />
          )}
          {isEdited && (
            <Button kind="large" onClick={discard}>
              {t("Discard")}
            </Button>
          )}
          {state.hasDrafts && !props.hidesDrafts && (
            <Button
              kind="large"
              disabled={state.isBusy}
              onClick={() => (lacksName ? showName() : save(false, true))}
            >
              {t("Save as a draft")}
            </Button>
          )}
          <button
            type="submit"
            class="button large primary"
            disabled={isReadOnly}
            aria-disabled={state.isBusy}
          >
            {Diagram || state.pending ? t("Publish") : t("Save")}
          </button>
        </footer>
      </form>
    </main>
  );
  return (
    <>
      {main}
      {props.side?.(draft, name || "unnamed")}
    </>
  );
}

/** Returns the last version of an object that was deleted, so that saving restores it. */
async function findDeleted(object: string) {
  const revisions = await request("GET /v1/revisions", { object }).catch(() => undefined);
  return revisions?.items.find(({ text }) => text !== null)?.text;
}

async function open({
  kind,
  name,
  newTitle,
  preset = "",
  initial,
  defaults,
  canDelete,
}: EditorProps): Promise<Opened> {
  const found = await backendOf(kind, name).find(newTitle ? "" : name);
  const kept = found.pending ?? found.stored;
  const text = kept?.text ?? (canDelete ? await findDeleted(`${kind}/${name}`) : undefined);
  let draft = await convert(text ?? preset);
  if (text == null && initial) draft = await convert(draft.text, { ...draft.values, ...initial });
  return {
    ...{ ...found, draft, wasDeleted: !kept && text != null },
    defaults: defaults ? (await convert(defaults)).values : {},
  };
}

/** It reads its object once, so give each object an editor of its own by `key`. */
export function Editor(props: EditorProps) {
  const forms = useQuery("GET /v1/forms", {}, ONCE);
  const [opened, setOpened] = useState<Opened>();
  const [error, setError] = useState<Problem>();
  useEffect(() => void open(props).then(setOpened, (it) => setError(asProblem(it))), []);
  if (opened && forms.data)
    return <OpenEditor {...props} opened={opened} schemas={forms.data.schemas} />;
  const failure = error ?? forms.error;
  return (
    <Page title={props.newTitle ?? props.title ?? displayName(props.kind, props.name)}>
      {failure ? <Failure error={failure} /> : <Skeleton label={t("Loading")} />}
    </Page>
  );
}
