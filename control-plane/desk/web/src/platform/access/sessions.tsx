// The list of one's own sessions.
import { Button, Card, type Columns, Status } from "ui";
import { useAction } from "ui/query";
import { request, type Schemas, useQuery } from "../api";
import { moment } from "../format";
import { t } from "../language";
import { ListTable } from "../list";
import { Failure } from "../page";

/** A `User-Agent` also names those that come later in these lists. */
const BROWSERS = { Edg: "Edge", Firefox: "Firefox", Chrome: "Chrome", Safari: "Safari" };
const SYSTEMS = {
  Android: "Android",
  iPhone: "iOS",
  CrOS: "ChromeOS",
  Windows: "Windows",
  Macintosh: "macOS",
  Linux: "Linux",
};

function describe(agent: string) {
  const find = (names: Record<string, string>) =>
    Object.entries(names).find(([word]) => agent.includes(word))?.[1] ?? [];
  return [BROWSERS, SYSTEMS].flatMap(find).join(", ") || agent.slice(0, 40) || undefined;
}

export function Sessions() {
  const query = useQuery("GET /v1/me/sessions", {});
  const action = useAction(query.refresh);
  const columns: Columns<Schemas["Session"]> = {
    [t("Browser")]: ({ user_agent }) => describe(user_agent),
    [t("IP address")]: ({ client }) => client ?? undefined,
    [t("Login|time")]: ({ created_at }) => moment(created_at),
    [t("Last used")]: ({ used_at }) => moment(used_at),
    [`#${t("Action")}`]: ({ id, is_current }) =>
      is_current ? (
        <Status tone="ok" word={t("This browser")} />
      ) : (
        <Button onClick={() => action.run(() => request("DELETE /v1/me/sessions/{id}", { id }))}>
          {t("End the session")}
        </Button>
      ),
  };
  return (
    <Card title={t("Sessions")}>
      <Failure error={action.error} />
      <ListTable query={query} label={t("Sessions")} columns={columns} />
    </Card>
  );
}
