// The questions that the bot could not answer, and what a supervisor can make of them.

import { useState } from "preact/hooks";
import { Button, Card, type Columns, dialog, Empty, Icon, Table, url } from "ui";
import { Problem, type Query, SLOW, useAction } from "ui/query";
import { can, refreshOperations, request, type Schemas, useQuery } from "../../../platform/api";
import { Choice, Field, FormDialog, type Values } from "../../../platform/form";
import { count, languageName } from "../../../platform/format";
import { language } from "../../../platform/language";
import { Menu, MenuItem } from "../../../platform/menu";
import { Failure, Loaded } from "../../../platform/page";
import { ArticleDialog, findDraft, outdatedNotice } from "../../knowledge/editor";
import { useOptions } from "../form/sources";
import { t } from "../language";
import { ExclusionDialog } from "./exclusions";
import { articleHref } from "./names";
import { addTest } from "./saving";

type Question = Schemas["UnansweredQuestion"];

export const useUnanswered = () =>
  useQuery("GET /v1/bot/unanswered", can("contacts") ? {} : null, 30 * SLOW);

async function dismiss({ message_ids }: Question) {
  await request("POST /v1/bot/dismissals", {}, { message_ids });
  refreshOperations("GET /v1/bot/unanswered", "GET /v1/bot");
}

/** Returns the closest article in the question's language, or else its source. */
async function findArticle(id: string, wanted: string | null) {
  const { items } = await request("GET /v1/articles/{id}", { id });
  const own = items.find((it) => it.language.split("-")[0] === wanted?.split("-")[0]);
  return { own, source: items[0] as Schemas["Article"] };
}

async function addExample(name: string, wanted: string | null, question: string) {
  const { own, source } = await findArticle(name, wanted);
  // Saving a stale translation would mark it as current.
  const published = own && !own.is_stale ? own : source;
  const object = `article/${name}/${published.language}`;
  const draft = await findDraft(object);
  if (draft?.is_outdated) throw new Problem(409, outdatedNotice());
  const { title, text, questions, url, purpose, category, is_published, actions } =
    draft?.article ?? published;
  const kept = { title, text, url, purpose, category, is_published, actions };
  const article = { ...kept, questions: `${questions}\n${question}` };
  await request("PUT /v1/bot/drafts", { object }, { article, version: draft?.version ?? 0 });
}

function UseDialog({ asked, as }: { asked: Question; as: "example" | "test" }) {
  const closest = useQuery("POST /v1/article-searches", {}, 30 * SLOW, {
    query: asked.question,
    purpose: "public",
  }).data?.items.map(({ article }) => [article.name, article.title] as const);
  const articles = new Map([
    ["", ""],
    ...(closest ?? []),
    ...Object.entries(useOptions("article") ?? {}),
  ]);
  const [article, setArticle] = useState(asked.closest?.name ?? "");
  const save = async ({ text }: Values) => {
    const say = text("question");
    if (as === "example") await addExample(text("article"), asked.language, say);
    else await addTest({ name: say.slice(0, 200), turns: [{ say, answers: text("article") }] });
    await dismiss(asked);
  };
  return (
    <FormDialog
      title={as === "example" ? t("Add to an article") : t("Save as a test")}
      submit={as === "example" ? t("Save as a draft") : t("Save")}
      onSubmit={save}
    >
      <Field
        label={t("Question")}
        name="question"
        value={asked.question}
        hint={t("Remove personal data. Erasing the customer does not reach this copy.")}
        required
      />
      <Choice
        label={t("Article")}
        name="article"
        value={article}
        onChange={setArticle}
        options={[...articles]}
        required
      />
    </FormDialog>
  );
}

async function openArticle(asked: Question, translated?: string) {
  const found = translated ? await findArticle(translated, asked.language) : undefined;
  const questions = [found?.own?.questions, asked.question].filter(Boolean).join("\n");
  dialog.set(
    <ArticleDialog
      article={found?.own}
      source={found?.source}
      initial={{ language: asked.language ?? language, questions }}
      notice={t("Remove personal data. Erasing the customer does not reach this copy.")}
      onSaved={() => dismiss(asked)}
    />,
  );
}

function Actions({ asked, run }: { asked: Question; run: (work: () => Promise<unknown>) => void }) {
  const { closest } = asked;
  const write = () => run(() => openArticle(asked));
  const use = (as: "example" | "test") => () => dialog.set(<UseDialog asked={asked} as={as} />);
  const exclude = () =>
    dialog.set(
      <ExclusionDialog
        question={asked.question}
        article={closest?.name}
        onSaved={() => dismiss(asked)}
      />,
    );
  const [word, usual] = !closest
    ? [t("Write an article"), write]
    : closest.needs_translation
      ? [
          t("Translate: {0}", languageName(asked.language)),
          () => run(() => openArticle(asked, closest.name)),
        ]
      : [t("Add to this article"), use("example")];
  return (
    <span class="row end">
      <Button kind="link" onClick={usual}>
        {word}
      </Button>
      <Menu button={<Icon name="more" />} kind="button quiet square" label={t("More actions")}>
        <MenuItem onClick={write}>{t("Write an article")}</MenuItem>
        <MenuItem onClick={use("example")}>{t("Add to an article")}</MenuItem>
        <MenuItem onClick={use("test")}>{t("Save as a test")}</MenuItem>
        <MenuItem onClick={exclude}>{t("Exclude a question")}</MenuItem>
        <a href={url`/inbox/${asked.conversation_id}`}>{t("Open the conversation")}</a>
        <MenuItem onClick={() => run(() => dismiss(asked))}>{t("Dismiss")}</MenuItem>
      </Menu>
    </span>
  );
}

interface UnansweredProps {
  query: Query<Schemas["UnansweredQuestionList"]>;
  /** With it, the card links to the others. */
  limit?: number;
}

export function UnansweredCard({ query, limit }: UnansweredProps) {
  const action = useAction(() => {});
  const columns: Columns<Question> = {
    [t("Question")]: ({ question, wordings }) => (
      <bdi title={[question, ...wordings].join("\n")}>“{question}”</bdi>
    ),
    [`#${t("Asked")}`]: (asked) => count(asked.count),
    [t("Closest article")]: ({ closest }) =>
      closest ? (
        <a class="secondary" href={articleHref(closest.name)}>
          <bdi>{closest.title}</bdi>
        </a>
      ) : (
        <span class="muted">{t("None")}</span>
      ),
    [`#${t("Action")}`]: (asked) => <Actions asked={asked} run={action.run} />,
  };
  const tools = limit && Boolean(query.data?.items.length) && (
    <a class="link" href="/bot/unanswered">
      {t("View all")}
    </a>
  );
  return (
    <Card
      title={t("Unanswered questions")}
      note={t("Grouped if most words are the same")}
      class="bot-unanswered"
      tools={tools}
    >
      <Failure error={action.error} />
      {can("contacts") ? (
        <Loaded query={query}>
          {({ items }) => (
            <Table
              label={t("Unanswered questions")}
              rows={items.slice(0, limit)}
              id={({ message_ids }) => `${message_ids[0]}`}
              columns={columns}
              empty={<Empty icon="check" title={t("No question is unanswered")} />}
            />
          )}
        </Loaded>
      ) : (
        <Empty icon="lock" title={t("Only supervisors read what customers have written")} />
      )}
    </Card>
  );
}
