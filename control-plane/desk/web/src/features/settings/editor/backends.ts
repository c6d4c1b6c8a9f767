// Where each kind of object is read and written.
import { ONCE } from "ui/query";
import { can, request, type Schemas, useQuery } from "../../../platform/api";
import { timeZone } from "../../../platform/format";

export interface Stored {
  text: string;
  version: number | string;
  hasSecret?: boolean;
}

export interface Found {
  /** Of all objects of its kind, if they can have names. */
  ids?: string[];
  stored?: Stored;
  /** Its draft on the server, which the bot's tests use. */
  pending?: { text: string; version: number; isOutdated: boolean };
  /** The set in git that owns it. */
  set?: string | null;
  /** Why nothing of its kind can be changed. */
  problem?: string | null;
}

export interface Write {
  text: string;
  /** Of the stored one. A new object has none. */
  version?: number | string;
  dry_run: boolean;
  /** The draft on the server that this replaces. Any other stays. */
  pendingVersion?: number;
  secret?: string;
  secret_parts?: (string | null)[];
}

interface Backend {
  find(name: string): Promise<Found>;
  /** Returns the name under which it is stored. */
  put(name: string, write: Write): Promise<string>;
  remove(name: string, version?: Stored["version"]): Promise<unknown>;
  /** `version` is that of the published object, and `pendingVersion` that of its draft. */
  putPending?(name: string, write: Write, pendingVersion?: number): Promise<unknown>;
}

const TELEPHONY = ["queue", "calendar", "menu", "screening", "centre"] as const;
export type TelephonyKind = (typeof TELEPHONY)[number];
type DocumentKind = "channel" | "flow" | "connector" | "webhook" | "pack" | "market" | "settings";
export type Kind = TelephonyKind | DocumentKind | "campaign" | "test";

/** The others are one of a kind, or have the code of their language or country as their id. */
const NAMED = [
  "queue",
  "calendar",
  "menu",
  "channel",
  "flow",
  "connector",
  "webhook",
  "campaign",
  "test",
] as const;
export const asNamed = (kind: Kind) => NAMED.find((it) => it === kind);

const numbered = ({ text, version = 0, dry_run }: Write) => ({ text, version: +version, dry_run });

const idsOf = (all: { kind?: string; name: string }[], kind?: string) =>
  all.flatMap((it) => (it.kind === kind ? it.name : []));

const documents = (kind: DocumentKind): Backend => ({
  async find(name) {
    const { items } = await request("GET /v1/documents", {});
    const found = items.find((it) => it.kind === kind && it.name === name);
    return { ids: idsOf(items, kind), stored: found && { ...found, hasSecret: found.has_secret } };
  },
  put: (name, write) =>
    request(
      "PUT /v1/documents/{kind}/{name}",
      { kind, name },
      { ...write, ...numbered(write) },
    ).then(() => name),
  remove: (name) => request("DELETE /v1/documents/{kind}/{name}", { kind, name }),
});

const telephony = (kind: TelephonyKind): Backend => ({
  async find(name) {
    const { objects, access, problem } = await request("GET /v1/telephony", {});
    const stored = objects.find((it) => it.kind === kind && it.name === name);
    return {
      ids: idsOf(objects, kind),
      stored,
      set: stored?.set,
      problem: access === "write" ? null : problem,
    };
  },
  async put(name, { text, version = "", dry_run }) {
    const body = { text, version: `${version}`, dry_run };
    return (await request("PUT /v1/telephony/{kind}/{name}", { kind, name }, body)).id;
  },
  remove: (name, version = "") =>
    request("DELETE /v1/telephony/{kind}/{name}", { kind, name, version: `${version}` }),
});

const campaigns: Backend = {
  async find(id) {
    const ids = idsOf((await request("GET /v1/campaigns", {})).items);
    const stored = ids.includes(id) ? await request("GET /v1/campaigns/{id}", { id }) : undefined;
    return { ids, stored };
  },
  put: (id, write) => request("PUT /v1/campaigns/{id}", { id }, numbered(write)).then(() => id),
  remove: (id) => request("DELETE /v1/campaigns/{id}", { id }),
};

/** Supervisors may change these settings and those of Live, and no others. */
const workforce: Backend = {
  ...documents("settings"),
  find: async () => ({ stored: await request("GET /v1/workforce", { time_zone: timeZone }) }),
  put: (name, write) => request("PUT /v1/workforce", {}, numbered(write)).then(() => name),
};

const live: Backend = {
  ...documents("settings"),
  find: async () => ({ stored: await request("GET /v1/live/rules", {}) }),
  put: (name, write) => request("PUT /v1/live/rules", {}, numbered(write)).then(() => name),
};

const tests: Backend = {
  async find(name) {
    const { items } = await request("GET /v1/bot/tests", {});
    return { ids: idsOf(items), stored: items.find((it) => it.name === name) };
  },
  put: (id, write) => request("PUT /v1/bot/tests/{id}", { id }, numbered(write)).then(() => id),
  remove: (id) => request("DELETE /v1/bot/tests/{id}", { id }),
};

/** Publishing or deleting such a document here also ends its draft. */
function withDrafts(kind: DocumentKind): Backend {
  const plain = documents(kind);
  const listDrafts = async () =>
    (await request("GET /v1/bot/drafts", { prefix: `${kind}/` })).items;
  const findPending = (name: string, drafts: Schemas["BotDraft"][]) => {
    const object = `${kind}/${name}`;
    const { text, version = 0, is_outdated } = drafts.find((it) => it.object === object) ?? {};
    return typeof text === "string"
      ? { text, version, isOutdated: Boolean(is_outdated) }
      : undefined;
  };
  const discard = async (name: string, seen?: number) => {
    const { version } = findPending(name, await listDrafts()) ?? {};
    if (version && version === (seen ?? version))
      await request("DELETE /v1/bot/drafts", { object: `${kind}/${name}`, version });
  };
  return {
    async find(name) {
      const [found, drafts] = await Promise.all([plain.find(name), listDrafts()]);
      const ids = [...(found.ids ?? []), ...drafts.map(({ object }) => object.split("/")[1] ?? "")];
      return { ...found, ids, pending: findPending(name, drafts) };
    },
    async put(name, { pendingVersion = 0, ...write }) {
      await plain.put(name, write);
      if (!write.dry_run) await discard(name, pendingVersion);
      return name;
    },
    remove: (name) => plain.remove(name).then(() => discard(name)),
    putPending: (name, { text, version = 0 }, pendingVersion = 0) =>
      request(
        "PUT /v1/bot/drafts",
        { object: `${kind}/${name}` },
        { text, published_version: +version, version: pendingVersion },
      ),
  };
}

export function backendOf(kind: Kind, name: string): Backend {
  if (kind === "test") return tests;
  if (kind === "flow" || (kind === "settings" && name === "bot")) return withDrafts(kind);
  if (kind === "campaign") return campaigns;
  if (kind === "settings" && name === "workforce") return workforce;
  if (kind === "settings" && name === "live") return live;
  const own = TELEPHONY.find((it) => it === kind);
  return own ? telephony(own) : documents(kind as DocumentKind);
}

export const usePresets = (kind: Kind) =>
  useQuery("GET /v1/presets", can("admin") ? {} : null, ONCE).data?.items.filter(
    (preset) => preset.kind === kind,
  );
