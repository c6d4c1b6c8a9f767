import { SLOW } from "ui/query";
import { useQuery } from "../../platform/api";
import { followsKind } from "../../platform/changes";

followsKind("GET /v1/labels", "label");

export const useLabels = () => useQuery("GET /v1/labels", {}, 6 * SLOW).data?.items ?? [];

/** The options of a select. */
export const namesById = (items: { id: string; name: string }[]) =>
  Object.fromEntries(items.map(({ id, name }) => [id, name]));
