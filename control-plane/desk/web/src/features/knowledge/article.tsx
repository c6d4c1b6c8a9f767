import { Button, Callout, Card, dialog, Icon, Segmented, url } from "ui";
import { navigate, useParam } from "ui/router";
import { request, type Schemas, supervisesAll, useQuery } from "../../platform/api";
import { DangerButton } from "../../platform/form";
import { languageName } from "../../platform/format";
import { language, t } from "../../platform/language";
import { Linked } from "../../platform/linked";
import { Loaded, Page } from "../../platform/page";
import { useActionsSummary } from "../../records/conversations/actions";
import { ArticleDialog, purposeNames } from "./editor";
import { Rendered } from "./text";

type Article = Schemas["Article"];

export const REPLIES = "/knowledge?tab=replies";

export const isPublished = (article: Article) =>
  article.is_published && article.purpose === "public";

export function ArticlePage({ id }: { id: string }) {
  const query = useQuery("GET /v1/articles/{id}", { id });
  const [wanted, setWanted] = useParam("language", language);
  const versions = query.data?.items ?? [];
  const article = versions.find((each) => each.language === wanted) ?? versions[0];
  const drafts = useQuery(
    "GET /v1/bot/drafts",
    supervisesAll() ? { prefix: `article/${id}/` } : null,
  );
  const draft = drafts.data?.items.find((it) => it.object.endsWith(`/${article?.language}`));
  const actions = useActionsSummary()(article?.actions ?? {});
  const remove = async ({ language, is_source, purpose }: Article) => {
    await request("DELETE /v1/articles/{id}/{language}", { id, language });
    if (is_source) navigate(purpose === "reply" ? REPLIES : "/knowledge");
  };
  const tools = article && supervisesAll() && (
    <div class="row push wrap">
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
              title={purposeNames()[article.purpose]}
              note={[article.category, `${t("ID")}: ${article.name}`].filter(Boolean).join(" · ")}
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
                  {article.purpose !== "reply" ? (
                    <Rendered text={article.text} />
                  ) : (
                    <p class="lines">
                      <Linked text={article.text} />
                    </p>
                  )}
                  {article.url && (
                    <p>
                      <Linked text={article.url} />
                    </p>
                  )}
                </article>
                {isPublished(article) && (
                  <a
                    class="link"
                    href={url`/help/${article.language}/${article.name}`}
                    target="_blank"
                    rel="noreferrer"
                  >
                    <Icon name="globe" />
                    {t("Open in the help centre")}
                  </a>
                )}
                {actions && (
                  <div class="case">
                    <b>{t("When it is sent")}</b>
                    <p class="secondary">{actions}</p>
                  </div>
                )}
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
