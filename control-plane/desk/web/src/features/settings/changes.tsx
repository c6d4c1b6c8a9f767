// The last changes of all settings. Each leads to its object, whose versions can be restored.

import { Card, type Columns, Empty } from "ui";
import { ONCE } from "ui/query";
import { type Schemas, useQuery } from "../../platform/api";
import { moment } from "../../platform/format";
import { ListTable } from "../../platform/list";
import { displayName } from "../../platform/names";
import { editHref } from "./collection";
import { isRule } from "./documents";
import { useAuthors } from "./editor/history";
import { referenceName } from "./form/sources";
import { type Message, t } from "./language";

const KINDS: Record<string, [Message, string]> = {
  channel: ["Channel", "/settings/channels"],
  flow: ["Flow", "/settings/flows"],
  rule: ["Rule", "/settings/rules"],
  test: ["Tests", "/bot/tests"],
  connector: ["Connector", "/settings/integrations"],
  webhook: ["Webhook", "/settings/integrations"],
  pack: ["Locale packs", "/settings/packs"],
  market: ["Market packs", "/settings/markets"],
  queue: ["Queue", "/settings/queues"],
  calendar: ["Opening hours", "/settings/hours"],
  menu: ["Phone menu", "/menus"],
  number: ["Number", "/settings/numbers"],
  screening: ["Call screening", "/settings/screening"],
  centre: ["Skills", "/settings/skills"],
  campaign: ["Campaign", "/campaigns"],
};

/** The objects that have a page instead of a name. */
const TITLES: Record<string, Message> = {
  "centre/settings": "Skills",
  "engine/embeddings": "The bot's model",
  "engine/translation": "Translation",
  "screening/rules": "Rules",
  "settings/bot": "Bot",
  "settings/cases": "Case types",
  "settings/live": "Targets and alerts",
  "settings/quality": "Scorecard",
  "settings/security": "Security",
  "settings/workforce": "Goals, teams and leave",
  "settings/workspace": "General",
};

function nameOf(kind: string, name: string) {
  const title = TITLES[`${kind}/${name}`];
  if (title) return t(title);
  if (kind === "pack") return referenceName("language", name);
  if (kind === "market") return referenceName("country", name);
  return displayName(kind === "rule" ? "flow" : kind, name);
}

function hrefOf(kind: string, name: string) {
  if (kind === "settings" && name === "live") return "/live/rules";
  if (kind === "settings")
    return name === "workforce" ? "/workforce/settings" : `/settings/${name}`;
  if (kind === "engine") return "/settings/features";
  if (kind === "campaign") return `/campaigns/${name}?edit=1`;
  return KINDS[kind]?.[1] + (kind === "number" ? "" : editHref(kind, name));
}

/** A rule is stored as a flow. After a deletion, the earlier text tells them apart. */
function useObject({ object, text }: Schemas["Revision"]) {
  const [kind = "", name = ""] = object.split("/");
  const isFlow = kind === "flow";
  const all = useQuery("GET /v1/revisions", isFlow && text === null ? { object } : null, ONCE);
  const last = text ?? all.data?.items.find((it) => it.text !== null)?.text ?? "";
  return { kind: isFlow && isRule({ text: last }) ? "rule" : kind, name };
}

const KindName = (revision: Schemas["Revision"]) =>
  t(KINDS[useObject(revision).kind]?.[0] ?? "Settings");

function ObjectLink(revision: Schemas["Revision"]) {
  const { kind, name } = useObject(revision);
  return <a href={hrefOf(kind, name)}>{nameOf(kind, name)}</a>;
}

export function Changes() {
  const authorOf = useAuthors();
  const columns: Columns<Schemas["Revision"]> = {
    [t("Time")]: ({ created_at }) => moment(created_at),
    [t("Kind")]: (revision) => <KindName {...revision} />,
    [t("Name")]: (revision) => <ObjectLink {...revision} />,
    [t("Version")]: ({ text, number }) => (text === null ? t("Deleted") : number),
    [t("Changed by")]: authorOf,
  };
  return (
    <Card title={t("History")}>
      <ListTable
        query={useQuery("GET /v1/revisions", {})}
        label={t("History")}
        id={({ object, number }) => object + number}
        columns={columns}
        empty={<Empty icon="undo" title={t("Nothing has been changed yet")} />}
      />
    </Card>
  );
}
