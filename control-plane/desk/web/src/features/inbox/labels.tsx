// Labels, and the dialog in which supervisors define them.

import { useState } from "preact/hooks";
import { Button, Dialog, dialog } from "ui";
import { useAction } from "ui/query";
import { request, type Schemas } from "../../platform/api";
import { t } from "../../platform/language";
import { Failure } from "../../platform/page";
import { useLabels } from "../../records/conversations/labels";

const NAME_LENGTH_MAX = 40;

function LabelRow({ label: { id, name } }: { label: Schemas["Label"] }) {
  const action = useAction();
  const [isAsking, setAsking] = useState(false);
  const rename = (name: string) =>
    action.run(() => request("PUT /v1/labels/{id}", { id }, { name }));
  const remove = () => action.run(() => request("DELETE /v1/labels/{id}", { id }));
  return (
    <li class="stack tight">
      {isAsking ? (
        <div class="row">
          <span class="grow">{t("Remove {0} from every conversation?", name)}</span>
          <Button onClick={() => setAsking(false)}>{t("Keep")}</Button>
          <Button kind="destructive" onClick={remove}>
            {t("Delete")}
          </Button>
        </div>
      ) : (
        <div class="row">
          <input
            class="input grow"
            dir="auto"
            aria-label={t("Rename {0}", name)}
            maxLength={NAME_LENGTH_MAX}
            defaultValue={name}
            onChange={({ currentTarget }) => rename(currentTarget.value)}
          />
          <Button
            kind="quiet square"
            icon="close"
            label={t("Remove {0}", name)}
            onClick={() => setAsking(true)}
          />
        </div>
      )}
      <Failure error={action.error} />
    </li>
  );
}

function LabelsDialog() {
  const labels = useLabels();
  const action = useAction();
  const add = (event: SubmitEvent) => {
    event.preventDefault();
    const form = event.currentTarget as HTMLFormElement;
    const name = `${new FormData(form).get("name")}`;
    action.run(() => request("POST /v1/labels", {}, { name }).then(() => form.reset()));
  };
  return (
    <Dialog title={t("Labels")}>
      <div class="stack padded">
        <p class="secondary">{t("Agents add labels to conversations, and filter by them.")}</p>
        <form class="row" onSubmit={add}>
          <input
            class="input grow"
            name="name"
            dir="auto"
            aria-label={t("New label")}
            placeholder={t("New label")}
            maxLength={NAME_LENGTH_MAX}
            autocomplete="off"
            required
          />
          <button type="submit" class="button primary">
            {t("Add")}
          </button>
        </form>
        <Failure error={action.error} />
        <ul class="stack tight">
          {labels.map((label) => (
            <LabelRow key={label.id} label={label} />
          ))}
        </ul>
      </div>
    </Dialog>
  );
}

export const editLabels = () => dialog.set(<LabelsDialog />);
