import { request, type Schemas } from "../../platform/api";
import { ImportDialog } from "../../platform/import/dialog";
import { t } from "../../platform/language";

const fieldNames = (): Record<Exclude<Schemas["ArticleField"], "ignore">, string> => ({
  title: t("Title"),
  text: t("Text"),
  name: t("Name"),
  language: t("Language"),
  questions: t("Questions"),
  purpose: t("Use"),
  url: t("Public page"),
  category: t("Category"),
  published: t("Published"),
  draft: t("Draft"),
  status: t("Status"),
});

export const ArticleImport = () => (
  <ImportDialog
    title={t("Import articles")}
    hint={t(
      "Each row needs a title and a text. A new article is internal, unless its use is “public” or “reply”.",
    )}
    previewOperation="POST /v1/article-import-previews"
    fieldNames={fieldNames()}
    required={[["title"], ["text"]]}
    onImport={async (query, file) => {
      const result = await request("POST /v1/article-imports", query, file);
      const { created, updated } = result;
      return {
        ...result,
        summary: t("{0} articles were created and {1} updated.", created, updated),
      };
    }}
  />
);
