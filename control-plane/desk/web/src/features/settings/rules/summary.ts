// A rule in words, for the list.

import { useUserNames } from "../../../platform/api";
import { span } from "../../../platform/format";
import { displayName } from "../../../platform/names";
import { useActionsSummary } from "../../../records/conversations/actions";
import { namesById, useLabels } from "../../../records/conversations/labels";
import { inOneLanguage } from "../diagram/flow";
import { findChoice, findSpec } from "../form/fields";
import { asText, asTexts, asValues, type Json, type Values } from "../form/shape";
import { referenceName } from "../form/sources";
import { t } from "../language";
import { readSteps } from "./steps";

function choiceName(names: string[], value: Json) {
  const message = findChoice(names, asText(value));
  return message ? t(message) : asText(value);
}

function condition(names: string[], text: string) {
  const spec = findSpec(names);
  return spec && text ? `${t(spec.label)}: ${text}` : [];
}

export function useRuleSummary() {
  const labels = namesById(useLabels());
  const nameOf = useUserNames();
  const describe = useActionsSummary();
  const filterText = (key: string, value: Json) => {
    if (typeof value === "boolean") return value ? t("Yes") : t("No");
    if (key === "agent") return nameOf(asText(value));
    if (key === "queue" || key === "channel") return displayName(key, asText(value));
    if (key === "medium") return referenceName("channelKind", asText(value));
    if (key !== "label") return choiceName(["filter", key], value);
    return asText(value)
      .split(",")
      .map((id) => labels[id] ?? id)
      .join(", ");
  };
  return {
    event: ({ on, idle_minutes }: Values) =>
      choiceName(["on"], on) + (idle_minutes ? `: ${span(Number(idle_minutes) * 60_000)}` : ""),
    conditions: (values: Values) =>
      [
        ["subject", "words", "sender"].map((key) =>
          condition(["flow", key], asTexts(values[key]).join(", ")),
        ),
        Object.entries(asValues(values.filter)).map(([key, value]) =>
          condition(["filter", key], filterText(key, value)),
        ),
        [condition(["when"], asText(values.when))],
      ]
        .flat(2)
        .join(" · "),
    effects({ steps }: Values) {
      const plain = readSteps(steps);
      if (!plain) return `${t("Steps")}: ${Object.keys(asValues(steps)).length}`;
      const message = plain.say ? t("Says “{0}”", inOneLanguage(plain.say)) : "";
      return [message, describe(plain.change)].filter(Boolean).join(" · ");
    },
  };
}
