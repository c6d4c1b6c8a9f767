// What an editor holds while its object is changed: the draft, its check and its saving.
import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import { asProblem, type Problem } from "ui/query";
import { me, Refusal, refreshOperations, request } from "../../../platform/api";
import type { Values } from "../form/shape";
import { backendOf, type Found, type Kind, type Stored, type Write } from "./backends";

const CHECK_DELAY_MS = 500;

/** The form changes `values`, and the TOML view `text`. The server brings the other up to date. */
export interface Draft {
  text: string;
  values: Values;
  isText: boolean;
}

export interface Opened extends Found {
  draft: Draft;
  /** What applies for the top-level keys that the text lacks. */
  defaults: Values;
  /** The draft is the last version of an object that was deleted. */
  wasDeleted: boolean;
}

export async function convert(text: string, values?: Values): Promise<Draft> {
  const read = await request("POST /v1/toml-previews", {}, { text, values });
  return { text: read.text, values: read.values as Values, isText: false };
}

export const textOf = async ({ text, values, isText }: Draft) =>
  isText ? text : (await convert(text, values)).text;

/** Returns the dotted path that an error is about, and its words. */
export function locate(error?: Problem) {
  if (!(error instanceof Refusal) || error.reason !== "INVALID") return undefined;
  const [field = ""] = error.fields;
  const missing = /missing field `(\w+)`/.exec(error.message)?.[1];
  const path = [field.replace(/\[(\d+)\]/g, ".$1"), missing].filter(Boolean).join(".");
  const words = error.message.replace(/^line \d+: /, "");
  return path ? { path, words } : undefined;
}

/** Keeps unsaved changes in the browser, with the version that they began from. */
function storageOf(object: string) {
  const key = `draft ${me.value?.user?.id} ${object}`;
  return {
    read: (): { draft: Draft; name: string; version?: Stored["version"] } | null =>
      JSON.parse(localStorage.getItem(key) ?? "null"),
    write: (draft: Draft, name: string, version?: Stored["version"]) =>
      localStorage.setItem(key, JSON.stringify({ draft, name, version })),
    remove: () => localStorage.removeItem(key),
  };
}

export const refreshLists = () =>
  refreshOperations(
    "GET /v1/telephony",
    "GET /v1/documents",
    "GET /v1/channels",
    "GET /v1/settings",
  );

export const keptName = (kind: Kind, origin: string) => storageOf(`${kind}/${origin}`).read()?.name;

interface DraftOptions {
  kind: Kind;
  name: string;
  /** Of a new object, which `name` is the id for. */
  typedName: string;
  /** Tells the drafts of new objects apart. */
  origin: string;
  opened: Opened;
  /** It must not exist yet. */
  isNew: boolean;
  secrets: Pick<Write, "secret" | "secret_parts">;
  /** Otherwise the draft is checked only after saving has failed. */
  checksAlways: boolean;
  /** Stores what is not in the text, once the object exists. */
  saveRest: (name: string) => Promise<void>;
}

export function useDraft(options: DraftOptions) {
  const name = options.name || "unnamed";
  const { kind, origin, opened, isNew, secrets, checksAlways } = options;
  const storage = storageOf(`${kind}/${origin}`);
  const [kept] = useState(storage.read);
  const [base, setBase] = useState<Found & { draft: Draft }>(opened);
  const [version, setVersion] = useState(kept ? kept.version : opened.stored?.version);
  const [draft, setDraft] = useState(kept?.draft ?? opened.draft);
  const [error, setError] = useState<Problem>();
  const [conflict, setConflict] = useState<{ found: Found; mine: string; isPending: boolean }>();
  const [isBusy, setBusy] = useState(false);
  const hasFailed = useRef(false);
  const backend = backendOf(kind, name);
  const isEdited =
    draft.text !== base.draft.text ||
    (!draft.isText && JSON.stringify(draft.values) !== JSON.stringify(base.draft.values));
  // A later effect would not run if the page is left right after a change.
  useLayoutEffect(
    () => (isEdited ? storage.write(draft, options.typedName, version) : storage.remove()),
    [draft, isEdited, version, options.typedName],
  );

  useEffect(() => {
    if (!hasFailed.current && !(checksAlways && isEdited)) return setError(undefined);
    let isCurrent = true;
    const check = async () => {
      // It asks for no version, because saving reports a conflict.
      const { stored } = await backend.find(name);
      await backend.put(name, {
        text: await textOf(draft),
        version: stored?.version,
        dry_run: true,
        ...secrets,
      });
    };
    const show = (found?: unknown) => isCurrent && setError(found ? asProblem(found) : undefined);
    const timer = setTimeout(() => check().then(() => show(), show), CHECK_DELAY_MS);
    return () => {
      isCurrent = false;
      clearTimeout(timer);
    };
  }, [draft, name, JSON.stringify(secrets)]);

  async function adopt({ stored, pending }: Found) {
    const text = (pending ?? stored)?.text;
    const fresh = {
      ...(text === undefined ? opened.draft : await convert(text)),
      isText: draft.isText,
    };
    storage.remove();
    hasFailed.current = false;
    setBase({ draft: fresh, stored, pending });
    setVersion(stored?.version);
    // What was typed meanwhile stays.
    setDraft((it) => (it === draft ? fresh : it));
    setConflict(undefined);
    setError(undefined);
  }

  /** Stores a text in place of a version, and returns the object's name. */
  async function write(text: string, replaced: Stored["version"] | undefined, isRestore = false) {
    const sent = isRestore ? {} : secrets;
    const seen = base.pending && { pendingVersion: base.pending.version };
    const saved = await backend.put(name, {
      text,
      version: replaced,
      dry_run: false,
      ...sent,
      ...seen,
    });
    try {
      if (!isRestore) await options.saveRest(saved);
    } finally {
      await adopt(await backend.find(saved));
      refreshLists();
    }
    return saved;
  }

  async function writePending(text: string, overwritten?: Found) {
    const replaced = overwritten ? overwritten.stored?.version : version;
    const { pending } = overwritten ?? base;
    await backend.putPending?.(name, { text, version: replaced, dry_run: false }, pending?.version);
    await adopt(await backend.find(name));
    await options.saveRest(name);
    return name;
  }

  /** Returns the object's name, or nothing after a failure. */
  async function save(overwrites = false, isPending = overwrites && Boolean(conflict?.isPending)) {
    setBusy(true);
    let mine = "";
    try {
      mine = await textOf(draft);
      const overwritten = overwrites ? conflict?.found : undefined;
      if (isPending) return await writePending(mine, overwritten);
      return await write(mine, overwritten ? overwritten.stored?.version : version);
    } catch (failure) {
      const problem = asProblem(failure);
      const found =
        problem.reason === "VERSION_MISMATCH" && (await backend.find(name).catch(() => {}));
      hasFailed.current = true;
      setConflict(found && !isNew ? { found, mine, isPending } : undefined);
      setError(problem);
    } finally {
      setBusy(false);
    }
  }

  async function switchView() {
    try {
      setDraft(
        draft.isText
          ? await convert(draft.text)
          : { ...draft, text: await textOf(draft), isText: true },
      );
    } catch (failure) {
      setError(asProblem(failure));
    }
  }

  const restore = (text: string) => write(text, base.stored?.version, true);
  const discard = async () => adopt(isNew ? {} : await backend.find(name));
  return {
    ...{ draft, setDraft, error, conflict, isBusy, isEdited, stored: base.stored },
    ...{ pending: base.pending, hasDrafts: Boolean(backend.putPending) },
    ...{ save, restore, discard, switchView, forget: storage.remove },
  };
}
