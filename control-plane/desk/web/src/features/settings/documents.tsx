// The pages of the other documents: flows, integrations, packs, settings and campaigns.

import { Badge, url } from "ui";
import { ONCE } from "ui/query";
import { useQuery } from "../../platform/api";
import { languageName } from "../../platform/format";
import { displayName } from "../../platform/names";
import { Loaded } from "../../platform/page";
import { FlowChat, FlowChatButton } from "./bot/flow-chat";
import { peek } from "./channels";
import { Collection, type Row, type Starter } from "./collection";
import { FlowDiagram } from "./diagram/flow";
import { asNamed, type Kind, usePresets } from "./editor/backends";
import { Editor } from "./editor/editor";
import { useOptions } from "./form/sources";
import { type Message, t } from "./language";
import { isRuleEvent } from "./rules/steps";

const PRESETS: Record<string, Message> = {
  "pre-sales": "Questions before a purchase",
  "order-tracking": "Order tracking",
  membership: "Membership",
  "damaged-goods": "Damaged goods",
  repair: "Repair",
  refund: "Refund",
  overdue: "Overdue case",
  "resolve-idle": "Resolve idle conversations",
  store: "Your order system",
  custom: "Any JSON API",
  webhook: "Webhook",
};

const presetTitle = (name: string) =>
  PRESETS[name] ? t(PRESETS[name]) : name.replace(/^./, (first) => first.toUpperCase());

export function useStarters(kind: Kind, titleOf = presetTitle): Starter[] | undefined {
  return usePresets(kind)?.map(({ name, text }) => ({
    id: name,
    kind,
    name,
    preset: text,
    title: titleOf(name),
    proposal: asNamed(kind) && titleOf(name),
  }));
}

const byTitle = (starters?: Starter[]) =>
  starters?.toSorted((left, right) => left.title.localeCompare(right.title));

const useDocuments = () => ({
  query: useQuery("GET /v1/documents", {}),
  rowsOf: <R,>({ items }: { items: R[] }) => items,
});

export const isRule = ({ text }: Pick<Row, "text">) => isRuleEvent(peek(text, "on"));

/** Returns the flows and the rules, with those that are only drafts. */
export function useFlows() {
  const drafts = useQuery("GET /v1/bot/drafts", { prefix: "flow/" }).data?.items ?? [];
  const unpublished = drafts
    .filter(({ published_text }) => published_text === null)
    .map(({ object, text }) => ({
      kind: "flow",
      name: object.split("/")[1] ?? "",
      text: text ?? "",
    }));
  const rowsOf = ({ items }: { items: Row[] }) =>
    [...items.filter(({ kind }) => kind === "flow"), ...unpublished].map((row) => ({
      ...row,
      hasDraft: drafts.some(({ object }) => object === `flow/${row.name}`),
    }));
  return { query: useDocuments().query, rowsOf };
}

export function Flows() {
  const starters = useStarters("flow")?.filter(({ preset = "" }) => !isRule({ text: preset }));
  const { query, rowsOf } = useFlows();
  const blank: Starter = {
    ...{ id: "blank", kind: "flow", name: "", title: t("Empty flow") },
    initial: { keywords: [], steps: { start: { ask: "" } } },
  };
  return (
    <Collection
      query={query}
      rowsOf={(data) => rowsOf(data).filter((row) => !isRule(row))}
      title={t("Flows")}
      kinds={["flow"]}
      icon="route"
      empty={[
        t("There are no flows"),
        t("A flow asks questions, calls your systems and opens cases."),
      ]}
      columns={{
        [t("Begins with")]: ({ text }) => peek(text, "keywords|on"),
        [t("Status")]: ({ hasDraft }) =>
          hasDraft ? <Badge tone="warn" word={t("Draft")} /> : t("Published"),
      }}
      starters={starters && [blank, ...starters]}
      editor={() => ({
        Diagram: FlowDiagram,
        tools: () => <FlowChatButton />,
        side: (draft, name) => <FlowChat draft={draft} name={name} />,
      })}
    />
  );
}

export function Integrations() {
  const connectors = useStarters("connector");
  const webhooks = useStarters("webhook");
  return (
    <Collection
      {...useDocuments()}
      title={t("Integrations")}
      kinds={["connector", "webhook"]}
      icon="nodes"
      empty={[
        t("No system is connected"),
        t(
          "A connector shows data of a CRM or ERP beside each call. A webhook sends events to your server.",
        ),
      ]}
      columns={{
        [t("Kind")]: ({ kind }) => (kind === "webhook" ? t("Webhook") : t("Connector")),
        [t("Details")]: ({ text }) => peek(text, "url"),
      }}
      starters={connectors && webhooks && [...connectors, ...webhooks]}
    />
  );
}

export function LocalePacks() {
  const starters = byTitle(useStarters("pack", languageName));
  return (
    <Collection
      {...useDocuments()}
      title={t("Locale packs")}
      kinds={["pack"]}
      icon="globe"
      empty={[
        t("The built-in packs apply"),
        t("Save one to change its vocabulary, triggers and phrases."),
      ]}
      columns={{ [t("Language")]: ({ name }) => languageName(name) }}
      starters={starters}
      editor={(_, name) => ({
        title: languageName(name),
        defaults: starters?.find(({ id }) => id === name)?.preset,
      })}
    />
  );
}

export function MarketPacks() {
  const countries = useOptions("country");
  const nameOf = (code: string) => countries?.[code] ?? code;
  return (
    <Collection
      {...useDocuments()}
      title={t("Market packs")}
      kinds={["market"]}
      icon="shield"
      empty={[
        t("No market pack applies"),
        t("A market pack sets a country's recording notice and retention. It needs legal review."),
      ]}
      columns={{ [t("Country")]: ({ name }) => nameOf(name) }}
      starters={byTitle(useStarters("market", nameOf))}
      editor={(_, name) => ({ title: nameOf(name) })}
    />
  );
}

export function SettingsEditor({ name, title }: { name: string; title: string }) {
  const preset = usePresets("settings")?.find((it) => it.name === name)?.text;
  return (
    preset && <Editor key={name} kind="settings" {...{ name, title, preset }} defaults={preset} />
  );
}

export const WorkforceEditor = () => (
  <Editor
    kind="settings"
    name="workforce"
    title={t("Goals, teams and leave")}
    parent={{ href: "/workforce", title: t("Workforce") }}
  />
);

/** Without an id, it begins a new one. */
export function CampaignEditor({ id }: { id: string }) {
  const query = useQuery("GET /v1/campaigns", {}, ONCE);
  const queues = useQuery("GET /v1/centre", {}, ONCE);
  const names = queues.data?.queues.map(({ name }) => name) ?? [];
  const hrefOf = (name: string) => url`/campaigns/${name}`;
  if (!queues.data && !queues.error) return null;
  return (
    <Loaded query={query}>
      {({ preset }) => (
        <Editor
          {...{ kind: "campaign", name: id, preset, hrefOf, defaults: preset }}
          initial={
            names.includes("sales") || !names[0]
              ? undefined
              : { queue: names.includes("support") ? "support" : names[0] }
          }
          newTitle={id ? undefined : t("New campaign")}
          title={t("Settings")}
          parent={
            id
              ? { href: hrefOf(id), title: displayName("campaign", id) }
              : { href: "/campaigns", title: t("Campaigns") }
          }
        />
      )}
    </Loaded>
  );
}
