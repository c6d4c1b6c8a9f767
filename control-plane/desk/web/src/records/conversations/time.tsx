import { Field, FormDialog } from "../../platform/form";
import { t } from "../../platform/language";

interface Props {
  title: string;
  submit: string;
  label: string;
  proposal: number;
  onChoose: (time: number) => unknown;
}

/** Asks for a time in the future, in the browser's time zone. */
export function TimeDialog({ label, proposal, onChoose, ...form }: Props) {
  const choose = async (text: string) => {
    const time = new Date(text).getTime();
    if (!(time > Date.now())) throw new Error(t("Choose a time in the future."));
    await onChoose(time);
  };
  // Swedish dates have the form that the field takes.
  const value = new Date(proposal).toLocaleString("sv").slice(0, 16).replace(" ", "T");
  return (
    <FormDialog {...form} onSubmit={({ text }) => choose(text("until"))}>
      <Field label={label} name="until" type="datetime-local" value={value} required />
    </FormDialog>
  );
}
