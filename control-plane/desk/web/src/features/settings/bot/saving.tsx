// Adds a test to the usual document of tests.
import { refreshOperations } from "../../../platform/api";
import { Field, FormDialog, type Values as FormValues } from "../../../platform/form";
import { backendOf } from "../editor/backends";
import { convert } from "../editor/draft";
import { asList, type Values } from "../form/shape";
import { t } from "../language";
import { describeTurn, type expectationsOf } from "./names";
import { useTitles } from "./titles";

export const USUAL_DOCUMENT = "main";

export async function addTest(test: Values) {
  const backend = backendOf("test", USUAL_DOCUMENT);
  const { stored } = await backend.find(USUAL_DOCUMENT);
  const { text, values } = await convert(stored?.text ?? "");
  const longer = await convert(text, { ...values, tests: [...asList(values.tests), test] });
  await backend.put(USUAL_DOCUMENT, {
    text: longer.text,
    version: stored?.version,
    dry_run: false,
  });
  refreshOperations("GET /v1/bot", "GET /v1/bot/tests");
}

type RecordedTurn = { say?: string } & ReturnType<typeof expectationsOf>;

export function SaveTestDialog({ test }: { test: { responses?: Values; turns: RecordedTurn[] } }) {
  const titleOf = useTitles();
  const save = ({ text }: FormValues) => addTest({ name: text("name"), ...test });
  return (
    <FormDialog title={t("Save as a test")} submit={t("Save")} onSubmit={save}>
      <Field label={t("Name")} name="name" value={test.turns[0]?.say?.slice(0, 80)} required />
      <ol class="stack tight">
        {test.turns.map((turn, index) => (
          <li key={index}>
            <bdi>“{turn.say}”</bdi>
            <p class="small secondary">{describeTurn(turn, titleOf).join(" · ")}</p>
          </li>
        ))}
      </ol>
    </FormDialog>
  );
}
