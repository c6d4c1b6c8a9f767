// The dialog of every import: choose a file, check how it is read, import it, and see the result.

import { useState } from "preact/hooks";
import { Button, Callout, type Children, closeDialog, Dialog, Skeleton } from "ui";
import { Form, type Values } from "../form";
import { count } from "../format";
import { t } from "../language";
import { serverText, useServerText } from "../language/server";
import { FileField } from "./file";
import { OptionFields } from "./options";
import { type Options, type Preview, type PreviewOperation, toQuery, usePreview } from "./preview";
import { ColumnTable, Notes, NumberTable, ProblemTable } from "./tables";

interface Outcome {
  summary: string;
  skipped: number;
  /** Each like `line 3: it has no number`. */
  problems: string[];
  notes: string[];
}

interface ImportProps {
  title: string;
  /** What the file must have. */
  hint: string;
  previewOperation: PreviewOperation;
  fieldNames: Record<string, string>;
  /** Of each list, one field must have a column. */
  required: string[][];
  /** A campaign's leads always skip bad rows. A do-not-call list blocks all readings. */
  kind?: "leads" | "list";
  onImport: (query: object, file: File, values: Values) => Promise<Outcome>;
  /** Further fields of the form. */
  children?: Children;
}

function Result({ summary, skipped, problems, notes }: Outcome) {
  const rows = problems.map((text) => {
    const [, line, cause = text] = /^line (\d+): (.*)$/s.exec(text) ?? [];
    return { line: Number(line), cause };
  });
  return (
    <div class="stack padded import">
      <div role="status">
        <Callout tone={skipped ? "warn" : "ok"} icon={skipped ? "alert" : "check"}>
          {summary} {skipped > 0 && t("Rows that were left out: {0}.", count(skipped))}
        </Callout>
      </div>
      <ProblemTable title={t("Rows that were left out")} problems={rows} skipped={skipped} />
      <Notes notes={notes} />
      <Button kind="large primary push" onClick={closeDialog}>
        {t("Done")}
      </Button>
    </div>
  );
}

/** Returns why no row can be imported. */
function findObstacle(preview: Preview, { required, fieldNames }: ImportProps) {
  const has = (wanted: string) => preview.columns.some(({ field }) => field === wanted);
  const missing = required.find((fields) => !fields.some(has));
  const names = missing?.map((field) => fieldNames[field]).join(" / ");
  if (!preview.columns.length) return t("The file has no rows.");
  if (names) return t("Under “Import as”, choose the column that has: {0}.", names);
  if (preview.problem) return t("The file cannot be read: {0}.", serverText(preview.problem));
  return preview.rows + preview.skipped ? undefined : t("The file has no rows.");
}

function Verdict({ preview, obstacle }: { preview: Preview; obstacle?: string }) {
  const { rows, skipped } = preview;
  const isFine = !obstacle && !skipped;
  return (
    <Callout tone={isFine ? "ok" : "warn"} icon={isFine ? "check" : "alert"}>
      {obstacle ?? t("Rows that can be imported: {0} of {1}.", count(rows), count(rows + skipped))}
    </Callout>
  );
}

export function ImportDialog(props: ImportProps) {
  useServerText();
  const { title, kind, previewOperation } = props;
  const [{ file, serial }, setFile] = useState<{ file?: File; serial: number }>({ serial: 0 });
  const [options, setOptions] = useState<Options>({});
  // The preview whose bad rows the user has agreed to leave out.
  const [accepted, setAccepted] = useState<Preview>();
  const [outcome, setOutcome] = useState<Outcome>();
  const { preview, error, isCurrent } = usePreview(previewOperation, file, options);
  if (outcome)
    return (
      <Dialog key="result" title={title}>
        <Result {...outcome} />
      </Dialog>
    );
  const chooseFile = (chosen: File) => {
    setFile({ file: chosen, serial: serial + 1 });
    setOptions({});
  };
  const change = (changed: Options) => setOptions({ ...options, ...changed });
  const chooseField = (position: number, field: string) => {
    // Without headings, desk guesses no field once one is chosen.
    const guessed = preview?.heading_row ? [] : (preview?.columns ?? []);
    const kept = Object.fromEntries(guessed.map((column) => [column.position, column.field]));
    change({ columns: { ...kept, ...options.columns, [position]: field } });
  };
  const obstacle = preview && findObstacle(preview, props);
  const needsConsent = Boolean(preview?.skipped) && kind !== "leads";
  const skipsBadRows = isCurrent && accepted !== undefined && accepted === preview;
  const isReady = isCurrent && !obstacle && preview?.rows && (skipsBadRows || !needsConsent);
  const submit = async (values: Values) => {
    const query = { ...toQuery(options), skip_bad_rows: skipsBadRows };
    if (file) setOutcome(await props.onImport(query, file, values));
  };
  return (
    <Dialog title={title}>
      <Form submit={t("Import")} isBlocked={!isReady} onSubmit={submit}>
        {props.children}
        <FileField hint={props.hint} onChoose={chooseFile} />
        {file && (
          <div key={serial} class="stack import" aria-busy={!isCurrent}>
            {!preview && !error && <Skeleton label={t("Loading")} />}
            <div role="status">{preview && <Verdict preview={preview} obstacle={obstacle} />}</div>
            <OptionFields
              options={options}
              preview={preview}
              error={error}
              hasNumbers={"phone" in props.fieldNames}
              onChange={change}
            />
            {preview && (
              <>
                <ColumnTable
                  columns={preview.columns}
                  chosen={options.columns ?? {}}
                  fieldNames={props.fieldNames}
                  onChoose={chooseField}
                />
                {"numbers" in preview && (
                  <NumberTable numbers={preview.numbers} blocksAll={kind === "list"} />
                )}
                <Notes notes={preview.notes} />
                <ProblemTable title={t("Rows that cannot be imported")} {...preview} />
              </>
            )}
            {needsConsent && Boolean(preview?.rows) && (
              <label class="row check">
                <input
                  type="checkbox"
                  name="skip_bad_rows"
                  checked={skipsBadRows}
                  disabled={!isCurrent}
                  onChange={() => setAccepted(skipsBadRows ? undefined : preview)}
                />
                {kind === "list"
                  ? t("Leave these rows out, although campaigns may then call their numbers")
                  : t("Leave these rows out, and import the others")}
              </label>
            )}
          </div>
        )}
      </Form>
    </Dialog>
  );
}
