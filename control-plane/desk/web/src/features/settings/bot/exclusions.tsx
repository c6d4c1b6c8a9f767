// Questions that do not belong to an article, or to any.

import { useState } from "preact/hooks";
import { Button, Card, type Columns, dialog, Empty } from "ui";
import { SLOW, useAction } from "ui/query";
import { request, type Schemas, useQuery } from "../../../platform/api";
import { Choice, Field, FormDialog, type Values } from "../../../platform/form";
import { ListTable } from "../../../platform/list";
import { Failure } from "../../../platform/page";
import { t } from "../language";
import { articleHref } from "./names";

interface ExclusionProps {
  question?: string;
  article?: string;
  onSaved?: () => Promise<unknown>;
}

/** Offers the articles that the question attracts. */
export function ExclusionDialog({ question = "", article = "", onSaved }: ExclusionProps) {
  const [query, setQuery] = useState(question);
  const body = { query, purpose: "public" as const };
  const found = useQuery("POST /v1/article-searches", query.trim() ? {} : null, 30 * SLOW, body);
  const articles = found.data?.items.map(({ article }) => [article.name, article.title]) ?? [];
  const save = async ({ text }: Values) => {
    const exclusion = { question: text("question"), article: text("article") || null };
    await request("POST /v1/bot/exclusions", {}, exclusion);
    await onSaved?.();
  };
  return (
    <FormDialog title={t("Exclude a question")} submit={t("Save")} onSubmit={save}>
      <div onChange={({ target }) => setQuery((target as HTMLInputElement).value)}>
        <Field
          label={t("Question")}
          name="question"
          value={question}
          hint={t("Remove personal data. Erasing the customer does not reach this copy.")}
          required
        />
      </div>
      <Choice
        label={t("Does not belong to")}
        name="article"
        value={article}
        options={[["", t("Any article or flow")], ...articles]}
      />
    </FormDialog>
  );
}

function ArticleLink({ name }: { name: string }) {
  const title = useQuery("GET /v1/articles/{id}", { id: name }, 30 * SLOW).data?.items[0]?.title;
  return (
    <a href={articleHref(name)}>
      <bdi>{title ?? name}</bdi>
    </a>
  );
}

export function ExclusionsCard() {
  const action = useAction();
  const remove = (id: string) =>
    action.run(() => request("DELETE /v1/bot/exclusions/{id}", { id }));
  const columns: Columns<Schemas["Exclusion"]> = {
    [t("Question")]: ({ question }) => <bdi>“{question}”</bdi>,
    [t("Does not belong to")]: ({ article }) =>
      article ? <ArticleLink name={article} /> : t("Any article or flow"),
    [`#${t("Action")}`]: ({ id }) => (
      <Button kind="link" onClick={() => remove(id)}>
        {t("Delete")}
      </Button>
    ),
  };
  const add = (
    <Button onClick={() => dialog.set(<ExclusionDialog />)}>{t("Exclude a question")}</Button>
  );
  return (
    <Card title={t("Excluded questions")} tools={add}>
      <Failure error={action.error} />
      <ListTable
        query={useQuery("GET /v1/bot/exclusions", {})}
        label={t("Excluded questions")}
        id={({ id }) => id}
        columns={columns}
        empty={<Empty icon="check" title={t("Exclude a question that gets a wrong article")} />}
      />
    </Card>
  );
}
