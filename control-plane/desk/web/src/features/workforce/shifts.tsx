import { Card, type Columns, Empty } from "ui";
import { ONCE } from "ui/query";
import { type Schemas, useQuery } from "../../platform/api";
import { clock, formatTime } from "../../platform/format";
import { t } from "../../platform/language";
import { ListTable } from "../../platform/list";
import { queueName } from "../../platform/names";
import { Page } from "../../platform/page";

export function OwnShifts() {
  const query = useQuery("GET /v1/me/shifts", {}, ONCE);
  const columns: Columns<Schemas["Shift"]> = {
    [t("Day")]: ({ started_at }) => formatTime(started_at, { dateStyle: "full" }),
    [t("Period")]: ({ started_at, ended_at }) => `${clock(started_at)} – ${clock(ended_at)}`,
    [t("Queue")]: ({ queue }) => queueName(queue),
  };
  const empty = <Empty icon="calendar" title={t("No shifts are planned for you")} />;
  return (
    <Page title={t("My shifts")}>
      <Card title={t("Shifts")}>
        <ListTable
          query={query}
          label={t("Shifts")}
          id={({ started_at }) => started_at}
          columns={columns}
          empty={empty}
        />
      </Card>
    </Page>
  );
}
