import { useState } from "preact/hooks";
import {
  Button,
  Callout,
  Card,
  type Columns,
  dialog,
  Empty,
  Input,
  Segmented,
  Status,
  Table,
  url,
} from "ui";
import { navigate, useParam } from "ui/router";
import { can, request, type Schemas, useQuery } from "../../platform/api";
import { DangerButton } from "../../platform/form";
import { languageName, recently } from "../../platform/format";
import { language, t } from "../../platform/language";
import { Linked } from "../../platform/linked";
import { usePages } from "../../platform/list";
import { Loaded, Page } from "../../platform/page";
import { ArticleDialog, purposeNames } from "./editor";
import { ArticleImport } from "./import";
import { useArticleSearch } from "./search";

type Article = Schemas["Article"];
type Entry = Partial<Schemas["ArticleEntry"]> & { article: Article };

export function ArticlePage({ id }: { id: string }) {
  const query = useQuery("GET /v1/articles/{id}", { id });
  const [wanted, setWanted] = useParam("language", language);
  const versions = query.data?.items ?? [];
  const article = versions.find((each) => each.language === wanted) ?? versions[0];
  const drafts = useQuery(
    "GET /v1/bot/drafts",
    can("supervise") ? { prefix: `article/${id}/` } : null,
  );
  const draft = drafts.data?.items.find((it) => it.object.endsWith(`/${article?.language}`));
  const remove = async ({ language, is_source }: Article) => {
    await request("DELETE /v1/articles/{id}/{language}", { id, language });
    if (is_source) navigate("/knowledge");
  };
  const tools = article && can("supervise") && (
    <div class="row push">
      <DangerButton
        title={t("Delete")}
        warning={
          article.is_source
            ? t("This deletes the article in all languages.")
            : t("This deletes one translation.")
        }
        run={() => remove(article)}
      />
      <Button icon="globe" onClick={() => dialog.set(<ArticleDialog source={versions[0]} />)}>
        {t("Add a translation")}
      </Button>
      <Button
        kind="primary"
        icon="note"
        onClick={() => dialog.set(<ArticleDialog article={article} draft={draft} />)}
      >
        {t("Edit")}
      </Button>
    </div>
  );
  const languages = Object.fromEntries(
    versions.map((each) => [each.language, languageName(each.language)]),
  );
  return (
    <Page title={t("Knowledge")} tools={tools}>
      <Loaded query={query}>
        {() =>
          article && (
            <Card
              title={article.name}
              note={purposeNames()[article.purpose]}
              tools={
                <Segmented
                  label={t("Language")}
                  options={languages}
                  value={article.language}
                  onChange={setWanted}
                />
              }
            >
              <div class="padded stack">
                {draft && (
                  <Callout tone="warn">
                    <a href="/bot">{t("It has a draft, which customers do not see yet.")}</a>
                  </Callout>
                )}
                {article.is_stale && (
                  <Callout tone="warn">
                    {t(
                      "The source has changed. Customers get the source until this translation is saved again.",
                    )}
                  </Callout>
                )}
                <article class="stack" lang={article.language} dir="auto">
                  <h3>{article.title}</h3>
                  <p class="lines">
                    <Linked text={article.text} />
                  </p>
                  {article.url && (
                    <p>
                      <Linked text={article.url} />
                    </p>
                  )}
                </article>
                {article.questions && (
                  <div class="case">
                    <b>{t("Questions")}</b>
                    <p class="lines secondary">{article.questions}</p>
                  </div>
                )}
              </div>
            </Card>
          )
        }
      </Loaded>
    </Page>
  );
}

function Articles({ rows }: { rows: Entry[] }) {
  const columns: Columns<Entry> = {
    [t("Title")]: ({ article }) => (
      <p class="truncate excerpt">
        <a class="medium" href={url`/knowledge/${article.name}`}>
          <bdi>{article.title}</bdi>
        </a>
      </p>
    ),
    [t("Text")]: ({ article }) => (
      <p class="truncate excerpt secondary">
        <bdi>{article.text.slice(0, 200)}</bdi>
      </p>
    ),
    [t("Use")]: ({ article }) => purposeNames()[article.purpose],
    [t("Languages")]: ({ article, languages = [article.language], stale_languages = [] }) => (
      <span class="row">
        {languages.join(", ")}
        {stale_languages.length > 0 && (
          <Status tone="warn" word={t("Out of date: {0}", stale_languages.join(", "))} />
        )}
      </span>
    ),
    [`#${t("Changed")}`]: ({ article }) => recently(article.updated_at),
  };
  const empty = (
    <Empty icon="book" title={t("There are no articles")}>
      <p>{t("Agents insert articles and saved replies, and the bot answers from them.")}</p>
    </Empty>
  );
  return (
    <Table
      label={t("Articles")}
      rows={rows}
      id={({ article }) => article.name}
      columns={columns}
      empty={empty}
    />
  );
}

export function KnowledgePage() {
  const [text, setText] = useState("");
  const all = usePages("GET /v1/articles", { language });
  const found = useArticleSearch(text, language);
  const tools = can("supervise") && (
    <div class="row push">
      <Button icon="save" onClick={() => dialog.set(<ArticleImport />)}>
        {t("Import")}
      </Button>
      <Button kind="primary" icon="plus" onClick={() => dialog.set(<ArticleDialog />)}>
        {t("New article")}
      </Button>
    </div>
  );
  const note =
    text.trim() && found.data && !found.data.uses_embeddings && t("Only words were compared.");
  return (
    <Page title={t("Knowledge")} tools={tools}>
      <Card
        title={t("Articles")}
        note={note}
        tools={<Input label={t("Search in any language")} value={text} onInput={setText} />}
      >
        {text.trim() ? (
          <Loaded query={found}>
            {({ items }) =>
              items.length ? (
                <Articles rows={items} />
              ) : (
                <Empty icon="search" title={t("Nothing was found.")} />
              )
            }
          </Loaded>
        ) : (
          <Loaded query={all}>
            {({ items }) => (
              <>
                <Articles rows={items} />
                {all.pager}
              </>
            )}
          </Loaded>
        )}
      </Card>
    </Page>
  );
}
