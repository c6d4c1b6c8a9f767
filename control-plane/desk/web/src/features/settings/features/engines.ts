// The documents of the engines, whose values are all texts.
import { ONCE } from "ui/query";
import { request, useQuery } from "../../../platform/api";
import { convert } from "../editor/draft";

type Name = "embeddings" | "translation";
export type EngineValues = Record<string, string | undefined>;

export const engineDocument = (name: Name) => ({ kind: "engine" as const, name });

export function useEngineValues(name: Name) {
  const { items = [] } = useQuery("GET /v1/documents", {}).data ?? {};
  const text = items.find((it) => it.kind === "engine" && it.name === name)?.text;
  const preview = useQuery("POST /v1/toml-previews", text ? {} : null, ONCE, { text: text ?? "" });
  return ((text && preview.data?.values) || {}) as EngineValues;
}

/** Leaves out the empty values. Without `secret`, the stored one stays. */
export async function putEngine(name: Name, values: EngineValues, secret?: string) {
  const filled = Object.entries(values).flatMap(([key, it = ""]) =>
    it.trim() ? [[key, it.trim()]] : [],
  );
  const { text } = await convert("", Object.fromEntries(filled));
  const body = { text, secret, dry_run: false };
  await request("PUT /v1/documents/{kind}/{name}", engineDocument(name), body);
}
