// The Bot page: its figures, tests, unanswered questions and publications, beside a test chat.
import { Badge, Button, Card, dialog, Status, Table } from "ui";
import { useParam } from "ui/router";
import { can, useQuery } from "../../../platform/api";
import { displayName } from "../../../platform/names";
import { Count } from "../../../platform/navigation";
import { Loaded, Page } from "../../../platform/page";
import { Editor } from "../editor/editor";
import { MissingModel } from "../features/model";
import { t } from "../language";
import { TestChat } from "./chat";
import { ExclusionsCard } from "./exclusions";
import { BotFigures } from "./figures";
import { type Overview, testsHref } from "./names";
import { QuestionCards } from "./questions";
import { PublicationsCard, ReviewDialog } from "./review";
import { currentSummary, TestsCard, useOverview } from "./runs";
import { UnansweredCard, useUnanswered } from "./unanswered";

const TESTS_SHOWN = 5;
const QUESTIONS_SHOWN = 7;

function Tools({
  id,
  overview,
  unanswered,
}: {
  id: string;
  overview: Overview;
  unanswered?: number;
}) {
  const { channels, drafts } = overview;
  const summary = currentSummary(overview);
  const failed = summary ? summary.tests - summary.draft.tests_passed : 0;
  const tabs: ([string, string, number?] | false)[] = [
    ["/bot", t("Overview")],
    can("admin") && ["/settings/flows", t("Flows"), overview.flows],
    ["/bot/tests", t("Tests"), overview.tests],
    ["/bot/unanswered", t("Unanswered"), unanswered],
    ["/bot/history", t("History")],
    can("admin") && ["/settings/bot", t("Phrases and handover")],
  ];
  const path = id ? `/bot/${id}` : "/bot";
  return (
    <>
      {channels.length > 0 ? (
        <Badge
          tone="ok"
          word={
            channels.length > 1
              ? t("On in {0} channels", channels.length)
              : t("On in: {0}", displayName("channel", channels[0]))
          }
        />
      ) : (
        <Badge tone="idle" word={t("Off in all text channels")} />
      )}
      <nav class="tabs bot-tabs" aria-label={t("Sections")}>
        {tabs
          .filter((tab) => tab !== false)
          .map(([href, name, total]) => (
            <a key={href} class="row" href={href} aria-current={href === path ? "page" : undefined}>
              {name}
              <Count total={total} />
            </a>
          ))}
      </nav>
      <span class="row push small">
        {failed > 0 && <Status tone="danger" word={t("Failed tests: {0}", failed)} />}
        {drafts > 0 && (
          <Button kind="primary" onClick={() => dialog.set(<ReviewDialog />)}>
            {t("Review the changes ({0})", drafts)}
          </Button>
        )}
      </span>
    </>
  );
}

function Documents() {
  const query = useQuery("GET /v1/bot/tests", {});
  const tools = (
    <a class="button" href="/bot/tests?new=blank">
      {t("Add")}
    </a>
  );
  return (
    <Card title={t("Groups of tests")} tools={tools}>
      <Loaded query={query}>
        {({ items }) => (
          <Table
            label={t("Groups of tests")}
            rows={items}
            id={({ name }) => name}
            columns={{
              [t("Name")]: ({ name }) => <a href={testsHref(name)}>{displayName("test", name)}</a>,
            }}
          />
        )}
      </Loaded>
    </Card>
  );
}

function Tab({ id }: { id: string }) {
  const query = useOverview();
  const unanswered = useUnanswered();
  const content = (overview: Overview) =>
    ({
      tests: (
        <>
          <TestsCard overview={overview} />
          <QuestionCards overview={overview} />
          <Documents />
        </>
      ),
      unanswered: (
        <>
          <UnansweredCard query={unanswered} />
          <ExclusionsCard />
        </>
      ),
      history: <PublicationsCard />,
    })[id] ?? (
      <>
        <BotFigures channels={overview.channels} />
        <TestsCard overview={overview} limit={TESTS_SHOWN} />
        <UnansweredCard query={unanswered} limit={QUESTIONS_SHOWN} />
      </>
    );
  const tools = query.data && (
    <Tools id={id} overview={query.data} unanswered={unanswered.data?.items.length} />
  );
  return (
    <Page title={t("Bot")} tools={tools}>
      <div class="bot-page">
        <div class="stack">
          <MissingModel />
          <Loaded query={query}>{content}</Loaded>
        </div>
        <TestChat />
      </div>
    </Page>
  );
}

export function BotPage({ id }: { id: string }) {
  const [name] = useParam("edit");
  const [begun] = useParam("new");
  if (!name && !begun) return <Tab id={id} />;
  return (
    <Editor
      key={name}
      kind="test"
      name={name}
      newTitle={name ? undefined : t("New group of tests")}
      initial={{ tests: [{ name: "", turns: [{ say: "" }] }] }}
      parent={{ href: "/bot/tests", title: t("Tests") }}
      hrefOf={testsHref}
      canDelete
    />
  );
}
