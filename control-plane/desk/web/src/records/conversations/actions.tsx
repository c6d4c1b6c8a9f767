// The form of what a macro or a rule does to a conversation.

import { Select } from "ui";
import { LIVE } from "ui/query";
import { t } from "../../platform/language";
import { presetOptions } from "../../platform/language/presets";
import { namedOptions } from "../../platform/names";
import { canOwn, useTargets } from "../tickets/targets";
import { namesById, useLabels } from "./labels";
import { PRIORITIES } from "./names";
import { useConversationOutcomes } from "./outcomes";
import { type Actions, STATUS_ACTIONS } from "./summary";

export { useActionsSummary } from "./summary";

const SNOOZE_MINUTES = 60;
const SNOOZE_MINUTES_MAX = 525_600;

export const NO_ACTIONS: Actions = {
  queue: null,
  agent: null,
  priority: null,
  add_labels: [],
  remove_labels: [],
  status: null,
  snooze_minutes: null,
  is_spam: false,
  disposition: null,
};

interface Props {
  /** A document leaves out the keys that it does not use. */
  value: Partial<Actions>;
  onChange: (value: Actions) => void;
}

function LabelsField(props: { title: string; ids: string[]; onChange: (ids: string[]) => void }) {
  const { ids, onChange } = props;
  const names = namesById(useLabels());
  // A label that was deleted must still be removable.
  const all = [...new Set([...Object.keys(names), ...ids])];
  const toggle = (id: string) =>
    onChange(ids.includes(id) ? ids.filter((other) => other !== id) : [...ids, id]);
  return (
    <fieldset class="field">
      <legend>{props.title}</legend>
      <div class="row wrap">
        {all.map((id) => (
          <label key={id} class="row check">
            <input type="checkbox" checked={ids.includes(id)} onChange={() => toggle(id)} />
            <bdi>{names[id] ?? id}</bdi>
          </label>
        ))}
        {all.length === 0 && (
          <p class="small muted">
            {t("There are no labels yet. Supervisors add them in the inbox, beside Labels.")}
          </p>
        )}
      </div>
    </fieldset>
  );
}

export function ActionsFields({ value, onChange }: Props) {
  const actions = { ...NO_ACTIONS, ...value };
  // A queue that was just added reaches the router's list a few seconds later.
  const { queues, colleagues } = useTargets(LIVE);
  const dispositions = useConversationOutcomes();
  const set = (part: Partial<Actions>) => onChange({ ...actions, ...part });
  const none = t("No change");
  const select = (
    label: string,
    options: Record<string, string>,
    chosen: string | null,
    choose: (chosen: string) => void,
  ) => (
    <div class="field">
      <span>{label}</span>
      <Select label={label} options={options} value={chosen ?? ""} onChange={choose} />
    </div>
  );
  const field = (
    key: "queue" | "agent" | "priority" | "disposition",
    label: string,
    options: Record<string, string>,
  ) =>
    select(label, { "": none, ...options }, actions[key], (text) => set({ [key]: text || null }));
  const setStatus = (chosen: string) =>
    set({
      status: (chosen === "spam" ? "resolved" : chosen || null) as Actions["status"],
      is_spam: chosen === "spam",
      snooze_minutes: chosen === "snoozed" ? SNOOZE_MINUTES : null,
    });
  const labels = (own: "add_labels" | "remove_labels", opposite: typeof own, title: string) => (
    <LabelsField
      title={title}
      ids={actions[own]}
      onChange={(ids) =>
        set({ [own]: ids, [opposite]: actions[opposite].filter((id) => !ids.includes(id)) })
      }
    />
  );
  const status = actions.is_spam ? "spam" : actions.status;
  return (
    <div class="stack">
      <div class="halves">
        {field("queue", t("Queue"), namedOptions("queue", queues))}
        {field("agent", t("Owner"), namesById(colleagues.filter(canOwn)))}
        {field("priority", t("Priority"), PRIORITIES)}
        {field("disposition", t("Outcome"), { "": none, ...presetOptions(dispositions) })}
        {select(t("Status"), { "": none, ...STATUS_ACTIONS }, status, setStatus)}
        {status === "snoozed" && (
          <label class="field">
            <span>{t("Minutes to snooze")}</span>
            <input
              class="input"
              type="number"
              min={1}
              max={SNOOZE_MINUTES_MAX}
              required
              value={actions.snooze_minutes ?? ""}
              onInput={({ currentTarget }) =>
                set({ snooze_minutes: currentTarget.valueAsNumber || null })
              }
            />
          </label>
        )}
      </div>
      {labels("add_labels", "remove_labels", t("Add labels"))}
      {labels("remove_labels", "add_labels", t("Remove labels"))}
    </div>
  );
}
