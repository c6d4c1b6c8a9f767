// The agents whose skills fit each queue.

import { Card, type Columns, Empty, Icon, Status } from "ui";
import { type Schemas, useQuery, useUserNames } from "../../platform/api";
import { ListTable } from "../../platform/list";
import { queueName } from "../../platform/names";
import { editHref } from "./collection";
import { t } from "./language";

function Members({ members, has_everybody }: Schemas["Team"]) {
  const nameOf = useUserNames();
  return (
    <div class="row wrap team-members">
      {has_everybody && (
        <p class="whole-row">
          <Status
            tone="warn"
            word={t("Every agent is in this team, because the queue can do without skills.")}
          />
        </p>
      )}
      {members.length === 0 && <Status tone="warn" word={t("No agent has its skills.")} />}
      {members.map(({ id, is_confined }) => (
        <span key={id} class="chip">
          <bdi class="truncate">{nameOf(id)}</bdi>
          {is_confined && <Icon name="lock" kind="small" />}
          {is_confined && t("Confined")}
        </span>
      ))}
    </div>
  );
}

export function Teams() {
  const columns: Columns<Schemas["Team"]> = {
    [t("Queue")]: ({ queue }) => (
      <a class="medium" href={`/settings/queues${editHref("queue", queue)}`}>
        {queueName(queue)}
      </a>
    ),
    [t("Agents")]: (team) => <Members {...team} />,
  };
  return (
    <>
      <p class="secondary">
        {t(
          "A team is the agents whose skills fit a queue. A confined agent reads only their queues and their own work.",
        )}
      </p>
      <Card
        title={t("Teams")}
        tools={
          <a class="button" href="/settings">
            {t("Users")}
          </a>
        }
      >
        <ListTable
          query={useQuery("GET /v1/teams", {})}
          label={t("Teams")}
          id={({ queue }) => queue}
          columns={columns}
          empty={<Empty icon="people" title={t("There are no queues")} />}
        />
      </Card>
    </>
  );
}
