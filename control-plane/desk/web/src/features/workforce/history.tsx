// Imports a queue's volumes from a file.

import { useState } from "preact/hooks";
import { Button, Callout, closeDialog, Dialog } from "ui";
import { request, type Schemas } from "../../platform/api";
import { Choice, Form } from "../../platform/form";
import { count, moment } from "../../platform/format";
import { FileField } from "../../platform/import/file";
import { OptionFields } from "../../platform/import/options";
import { type Options, toQuery, usePreview } from "../../platform/import/preview";
import { ColumnTable, Notes, ProblemTable } from "../../platform/import/tables";
import { serverText, useServerText } from "../../platform/language/server";
import { queueName } from "../../platform/names";
import { t } from "../settings/language";

interface HistoryOptions extends Options {
  queue: string;
  time_zone: string;
  date_order?: string;
  interval_minutes?: string;
}

interface Props {
  /** The first is chosen. */
  queues: string[];
  zone: string;
  onImported: (queue: string) => void;
}

const INTERVAL_MINUTES = [15, 30, 60, 120, 180, 240];
const same = (name: string) => [name, name];

export function HistoryDialog({ queues, zone, onImported }: Props) {
  useServerText();
  const [file, setFile] = useState<File>();
  const [options, setOptions] = useState<HistoryOptions>({
    queue: queues[0] ?? "",
    time_zone: zone,
  });
  const [result, setResult] = useState<Schemas["HistoryImport"]>();
  const { queue, time_zone } = options;
  const operation = "POST /v1/forecasts/{queue}/history-previews";
  const { preview, error, isCurrent } = usePreview(operation, file, options);
  if (result)
    return (
      <Dialog key="result" title={t("Import history")}>
        <div class="stack padded" role="status">
          <Callout tone="ok" icon="check">
            {t(
              "Imported calls: {0}, from {1} to {2}.",
              count(result.calls),
              moment(result.from),
              moment(result.to),
            )}
          </Callout>
          <Button kind="large primary push" onClick={closeDialog}>
            {t("Done")}
          </Button>
        </div>
      </Dialog>
    );
  const change = (changed: Partial<HistoryOptions>) => setOptions({ ...options, ...changed });
  const choice = (
    name: Exclude<keyof HistoryOptions, "columns">,
    label: string,
    all: string[][],
  ) => (
    <Choice
      label={label}
      name={name}
      value={options[name] ?? ""}
      options={all}
      onChange={(value) => change({ [name]: value })}
    />
  );
  const submit = async () => {
    const query = { ...toQuery(options), queue, skip_bad_rows: Boolean(preview?.skipped) };
    setResult(await request("POST /v1/forecasts/{queue}/history-imports", query, file as File));
    onImported(queue);
  };
  const fieldNames = { date: t("Date"), time: t("Time"), calls: t("Calls"), queue: t("Queue") };
  const zones = new Set([zone, "UTC", ...Intl.supportedValuesOf("timeZone")]);
  return (
    <Dialog title={t("Import history")}>
      <Form
        submit={preview?.skipped ? t("Leave these rows out, and import the others") : t("Import")}
        isBlocked={!isCurrent || !preview?.rows}
        onSubmit={submit}
      >
        <FileField
          hint={t(
            "Each row has the start of an hour or half hour, and the calls that were offered.",
          )}
          onChoose={(chosen) => {
            setFile(chosen);
            setOptions({ queue, time_zone });
          }}
        />
        {file && (
          <div class="stack import" aria-busy={!isCurrent}>
            <div class="options">
              {choice(
                "queue",
                t("Queue"),
                queues.map((id) => [id, queueName(id)]),
              )}
              {choice("time_zone", t("Time zone"), [...zones].map(same))}
              {choice("date_order", t("Order of dates"), [
                ["", t("Detect")],
                ["day_first", "31/12/2026"],
                ["month_first", "12/31/2026"],
              ])}
              {choice("interval_minutes", t("Minutes of each row"), [
                ["", t("Detect")],
                ...INTERVAL_MINUTES.map(String).map(same),
              ])}
            </div>
            <OptionFields {...{ options, preview, error }} hasNumbers={false} onChange={change} />
            {preview && (
              <>
                <Callout tone={preview.problem || preview.skipped ? "warn" : "ok"}>
                  {preview.problem
                    ? t("The file cannot be read: {0}.", serverText(preview.problem))
                    : t(
                        "Rows that can be imported: {0} of {1}.",
                        count(preview.rows),
                        count(preview.rows + preview.skipped),
                      )}
                </Callout>
                <ColumnTable
                  columns={preview.columns}
                  chosen={options.columns ?? {}}
                  fieldNames={fieldNames}
                  onChoose={(at, field) => change({ columns: { ...options.columns, [at]: field } })}
                />
                <Notes notes={preview.notes} />
                <ProblemTable title={t("Rows that cannot be imported")} {...preview} />
              </>
            )}
          </div>
        )}
      </Form>
    </Dialog>
  );
}
