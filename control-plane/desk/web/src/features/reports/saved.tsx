// The saved reports, with what became of their last e-mails.

import { Button, type Columns, dialog, Empty, Status, Table } from "ui";
import { SLOW, useAction } from "ui/query";
import { request, type Schemas, useQuery } from "../../platform/api";
import { moment } from "../../platform/format";
import { serverText, useServerText } from "../../platform/language/server";
import { Failure, Loaded, Page } from "../../platform/page";
import { t } from "../settings/language";
import { useSavedChannelName } from "./channels";
import { FREQUENCY_NAMES, PERIOD_NAMES, SaveDialog } from "./save-dialog";

type Report = Schemas["SavedReport"];
type NameOf = (id: string) => string;

function LastResult({ report, nameOf }: { report: Report; nameOf: NameOf }) {
  useServerText();
  const { last_run: run, deliveries } = report;
  if (!run) return <span class="muted">–</span>;
  const namesWith = (...statuses: string[]) =>
    deliveries
      .filter(({ status }) => statuses.includes(status))
      .map(({ user_id }) => nameOf(user_id))
      .join(", ");
  const sent = namesWith("sent");
  const waiting = namesWith("queued", "sending");
  const failed = namesWith("failed", "unknown");
  const problems = new Set([run.error, ...deliveries.map(({ problem }) => problem)]);
  return (
    <div class="stack tight">
      {sent && <Status tone="ok" word={t("Sent to {0}", sent)} />}
      {waiting && <Status tone="busy" word={t("Sending to {0}", waiting)} />}
      {failed && <Status tone="danger" word={t("Not sent to {0}", failed)} />}
      {run.result === "failed" && <Status tone="danger" word={t("Not sent")} />}
      {run.result === "skipped" && <Status tone="idle" word={t("Skipped after a restore")} />}
      {run.left_out.length > 0 && (
        <Status
          tone="warn"
          word={t("Recipients who may no longer read reports: {0}", run.left_out.length)}
        />
      )}
      <span class="small muted">
        {[moment(run.at), ...[...problems].map((it) => serverText(it))].filter(Boolean).join(" · ")}
      </span>
    </div>
  );
}

export function SavedReports() {
  const query = useQuery("GET /v1/saved-reports", {}, SLOW / 2);
  const action = useAction();
  const channelOf = useSavedChannelName();
  const nameOf: NameOf = (id) =>
    query.data?.readers.find((reader) => reader.id === id)?.name ?? t("Former recipient");
  const columns: Columns<Report> = {
    [t("Name")]: ({ definition, page }) => <a href={page}>{definition.name}</a>,
    [t("Channel")]: ({ definition }) => channelOf(definition.query),
    [t("Period")]: ({ definition }) => PERIOD_NAMES[definition.period],
    [t("Send by e-mail")]: ({ definition: { schedule }, next_at }) =>
      schedule && next_at ? (
        <div class="stack tight">
          <span>{FREQUENCY_NAMES[schedule.frequency]}</span>
          <span class="small muted">{t("Next: {0}", moment(next_at))}</span>
        </div>
      ) : (
        t("Only on request")
      ),
    [t("Recipients")]: ({ definition }) =>
      definition.recipients.map(nameOf).join(", ") || undefined,
    [t("Last result")]: (report) => <LastResult report={report} nameOf={nameOf} />,
    [t("Actions")]: ({ id, definition }) => (
      <div class="row">
        <Button
          disabled={action.isBusy || definition.recipients.length === 0}
          onClick={() => action.run(() => request("POST /v1/saved-reports/{id}/runs", { id }))}
        >
          {t("Send now")}
        </Button>
        <Button onClick={() => dialog.set(<SaveDialog id={id} definition={definition} />)}>
          {t("Edit")}
        </Button>
      </div>
    ),
  };
  const back = (
    <a class="button push" href="/reports">
      {t("Reports")}
    </a>
  );
  const empty = (
    <Empty
      icon="bars"
      title={t("Choose a channel and filters under Reports, and click Save report.")}
    />
  );
  return (
    <Page title={t("Saved reports")} tools={back}>
      <Failure error={action.error} />
      <Loaded query={query}>
        {({ items }) => (
          <section class="card report-saved">
            <Table label={t("Saved reports")} rows={items} columns={columns} empty={empty} />
          </section>
        )}
      </Loaded>
    </Page>
  );
}
