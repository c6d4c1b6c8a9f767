import { useUserNames } from "../../platform/api";
import { t } from "../../platform/language";
import { displayName } from "../../platform/names";

/** Returns a function that names a user, the bot or a rule. */
export function useAuthorNames() {
  const nameOf = useUserNames();
  return (author: string | null) =>
    author?.startsWith("rule:")
      ? t("Rule “{0}”", displayName("flow", author.replace("rule:", "")))
      : nameOf(author);
}
