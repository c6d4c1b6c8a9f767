// What a macro or a rule does, in words. It is apart from the form, which agents need not download.

import { type Schemas, useUserNames } from "../../platform/api";
import { span } from "../../platform/format";
import { t } from "../../platform/language";
import { presetName } from "../../platform/language/presets";
import { queueName } from "../../platform/names";
import { useLabels } from "./labels";
import { PRIORITIES } from "./names";

export type Actions = Schemas["ConversationActions"];

export const STATUS_ACTIONS = {
  open: t("Mark as open"),
  pending: t("Wait for the customer"),
  snoozed: t("Snooze"),
  resolved: t("Resolve"),
  spam: t("Mark as spam"),
};

/** Returns a function that describes actions. Its text is empty if they do nothing. */
export function useActionsSummary() {
  const labels = useLabels();
  const nameOf = useUserNames();
  const names = (ids: string[] = []) =>
    labels.flatMap(({ id, name }) => (ids.includes(id) ? name : [])).join(", ");
  return (actions: Partial<Actions>) => {
    const { priority, status, snooze_minutes: minutes } = actions;
    const settings = [
      [t("Queue"), queueName(actions.queue)],
      [t("Owner"), actions.agent && nameOf(actions.agent)],
      [t("Priority"), priority && PRIORITIES[priority]],
      [t("Add labels"), names(actions.add_labels)],
      [t("Remove labels"), names(actions.remove_labels)],
      [t("Outcome"), presetName(actions.disposition)],
      [t("Snooze"), minutes && span(minutes * 60_000)],
    ].flatMap(([name, value]) => (value ? `${name}: ${value}` : []));
    const ending = status && !minutes ? [STATUS_ACTIONS[actions.is_spam ? "spam" : status]] : [];
    return [...settings, ...ending].join(" · ");
  };
}
