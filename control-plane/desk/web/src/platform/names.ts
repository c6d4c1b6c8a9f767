// The names of queues, channels and other objects. The whole page renders again when one changes.
import { useLayoutEffect } from "preact/hooks";
import { useStore } from "ui";
import { SLOW } from "ui/query";
import type { Operations } from "../schema";
import { me, useQuery } from "./api";
import { followsKind } from "./changes";
import { languageName } from "./format";
import { locale, t } from "./language";
import { displayNames } from "./language/server";

export type NameKind = Operations["PUT /v1/names/{kind}/{id}"]["params"]["kind"];

/** The agents who were chosen for a queue have this skill, followed by its id. */
export const MEMBER_SKILL = "queue.";

export { displayNames };

followsKind("GET /v1/names", "name");

export function NameLoader() {
  const { user, needs_totp } = useStore(me) ?? {};
  const names = useQuery("GET /v1/names", user && !needs_totp ? {} : null, 6 * SLOW).data?.names;
  useLayoutEffect(() => names && displayNames.set(names), [JSON.stringify(names)]);
  return null;
}

const BUILT_IN: Record<string, string> = {
  "do_not_call_list/requests": t("Customers' requests"),
  "test/main": t("Saved tests"),
};

/** Returns the id of an object that has no name. */
export const displayName = (kind: string, id?: string | null) =>
  displayNames.value[`${kind}/${id}`] ?? BUILT_IN[`${kind}/${id}`] ?? id ?? "";

export const queueName = (id?: string | null) => displayName("queue", id);

export function skillName(id: string) {
  const rest = id.slice(id.indexOf(".") + 1);
  if (id.startsWith(MEMBER_SKILL)) return t("Member of {0}", queueName(rest));
  return id.startsWith("lang.") ? languageName(rest) : displayName("skill", id);
}

/** Returns the options of a list, in the order of their names. With `any`, it begins with that. */
export function namedOptions(kind: string, all: (string | { name: string })[], any?: string) {
  const options = all
    .map((it) => (typeof it === "string" ? it : it.name))
    .map((id) => [id, kind === "skill" ? skillName(id) : displayName(kind, id)] as const)
    .sort(([, left], [, right]) => left.localeCompare(right, locale));
  return Object.fromEntries(any ? [["", any], ...options] : options);
}
