import { Button, Card, type Columns, Status, Table } from "ui";
import { ONCE, useAction } from "ui/query";
import { request, type Schemas, useQuery } from "../../platform/api";
import { moment } from "../../platform/format";
import { t } from "../../platform/language";
import { ServerText } from "../../platform/language/server";
import { ListTable } from "../../platform/list";
import { Failure } from "../../platform/page";
import { TestCallLink } from "../../records/tickets/test-link";

const ORDER = ["failure", "warning", "ok"];

export function Health() {
  const query = useQuery("GET /v1/health", {}, ONCE);
  const jobs = useQuery("GET /v1/jobs", {}).data?.items ?? [];
  const action = useAction();
  const items = query.data?.items.toSorted(
    (left, right) => ORDER.indexOf(left.level) - ORDER.indexOf(right.level),
  );
  const levels = {
    ok: <Status tone="ok" word={t("OK")} />,
    warning: <Status tone="warn" word={t("Warning")} />,
    failure: <Status tone="danger" word={t("Failure")} />,
  };
  const columns: Columns<Schemas["Finding"]> = {
    [t("Subject|object")]: ({ subject }) => (
      <b>
        <ServerText text={subject} />
      </b>
    ),
    [t("Status")]: ({ level }) => levels[level],
    [t("Details")]: ({ message }) => (
      <p class="long">
        <ServerText text={message} />
      </p>
    ),
    [t("What to do")]: ({ fix }) =>
      fix ? (
        <p class="long">
          <ServerText text={fix} />
        </p>
      ) : undefined,
  };
  const jobColumns: Columns<Schemas["FailedJob"]> = {
    [t("Kind")]: ({ kind }) => <code>{kind}</code>,
    [t("Problem")]: ({ error }) => (
      <p class="long">
        <ServerText text={error} />
      </p>
    ),
    [`#${t("Attempts")}`]: ({ attempt }) => attempt,
    [t("Next attempt")]: ({ run_at }) => (run_at ? moment(run_at) : undefined),
    [`#${t("Action")}`]: ({ id, kind }) => (
      <span class="row end">
        <Button onClick={() => action.run(() => request("POST /v1/jobs/{id}/retry", { id }))}>
          {t("Try again")}
        </Button>
        {[
          "webhook",
          "connector_action",
          "login_mail",
          "login_confirmation",
          "register_channel",
          "fetch_name",
        ].includes(kind) && (
          <Button
            kind="danger"
            onClick={() => action.run(() => request("DELETE /v1/jobs/{id}", { id }))}
          >
            {t("Delete")}
          </Button>
        )}
      </span>
    ),
  };
  return (
    <>
      <Card
        class="findings"
        title={t("Health")}
        tools={
          <>
            <TestCallLink />
            <Button icon="undo" onClick={query.refresh}>
              {t("Check again")}
            </Button>
          </>
        }
      >
        <ListTable
          query={{ ...query, data: items && { items } }}
          label={t("Health")}
          id={({ subject, message }) => subject + message}
          columns={columns}
        />
      </Card>
      {jobs.length > 0 && (
        <Card title={t("Failed jobs")}>
          <Failure error={action.error} />
          <Table label={t("Failed jobs")} rows={jobs} columns={jobColumns} />
        </Card>
      )}
    </>
  );
}
