// Asks before a step is deleted to which others lead.
import { Callout } from "ui";
import { FormDialog } from "../../../platform/form";
import { asValues, type Values } from "../form/shape";
import { t } from "../language";
import { type exitsTo, successorOf } from "./graph";

interface DeletionProps {
  name: string;
  steps: Values;
  exits: ReturnType<typeof exitsTo>;
  promptOf: (step: Values) => string;
  /** It gets the step whose prompt needs a look, if there is one. */
  onDelete: (prompting?: string) => void;
}

export function DeletionDialog({ name, steps, exits, promptOf, onDelete }: DeletionProps) {
  const successor = successorOf(steps, name);
  const promptAt = (from: string) => promptOf(asValues(steps[from]));
  const choices = exits.filter(({ path: [field] }) => field === "keys" || field === "branches");
  const prompting = [...new Set(choices.map(({ from }) => from))].filter(promptAt);
  return (
    <FormDialog
      title={t("Delete the step {0}?", name)}
      submit={t("Delete step")}
      isDangerous
      onSubmit={async () => onDelete(prompting[0])}
    >
      <ul class="stack tight change-list">
        {exits.map(({ from, label, path }) => (
          <li key={[from, ...path].join()}>
            <b>
              {from} · {path[0] === "keys" ? t("Key {0}", label) : label || t("Then go to")}
            </b>
            <p class="secondary">
              {successor ? t("It will lead to {0}.", successor) : t("It will be removed.")}
            </p>
          </li>
        ))}
      </ul>
      {prompting.map((from) => (
        <Callout key={from} tone="warn">
          {t("The prompt of {0} may still offer it: “{1}”", from, promptAt(from))}
        </Callout>
      ))}
    </FormDialog>
  );
}
