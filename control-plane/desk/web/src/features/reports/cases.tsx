import { Card, type Columns, Table } from "ui";
import { SLOW } from "ui/query";
import { type Schemas, useQuery } from "../../platform/api";
import { percent, span } from "../../platform/format";
import { useCaseTypes } from "../../records/cases/forms";
import { t } from "../settings/language";

export function Cases({ from, to }: { from: number; to: number }) {
  const report = useQuery("GET /v1/text-report", { from, to }, 3 * SLOW).data;
  const types = useCaseTypes();
  const cases: Columns<Schemas["CaseFigures"]> = {
    [t("Type")]: ({ type }) => <b>{types[type]?.title ?? type}</b>,
    [`#${t("Opened")}`]: (row) => row.opened,
    [`#${t("Resolved")}`]: (row) => row.resolved,
    [`#${t("In time")}`]: (row) =>
      percent(row.resolved ? row.resolved_in_time / row.resolved : null),
    [`#${t("Resolution time")}`]: (row) =>
      row.resolution_ms === null ? undefined : span(row.resolution_ms),
  };
  return report?.cases.length ? (
    <Card title={t("Cases")} note={t("All queues")}>
      <Table label={t("Cases")} rows={report.cases} id={({ type }) => type} columns={cases} />
    </Card>
  ) : null;
}
