import { useSettled } from "ui";
import { ONCE } from "ui/query";
import { type Schemas, useQuery } from "../../platform/api";

export function useArticleSearch(text: string, language: string, purpose?: Schemas["Purpose"]) {
  const query = useSettled(text.trim());
  const body = { query, language, purpose };
  return useQuery("POST /v1/article-searches", query ? {} : null, ONCE, body);
}
