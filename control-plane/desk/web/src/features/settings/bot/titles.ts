// The titles of articles, where the bot's tests and drafts have their ids.
import { SLOW } from "ui/query";
import { useQuery } from "../../../platform/api";
import { displayName } from "../../../platform/names";

export function useTitles() {
  const titles = useQuery("GET /v1/article-titles", {}, 6 * SLOW).data?.titles ?? {};
  /** An offer has both articles and flows. */
  return (id: string) => (Object.hasOwn(titles, id) && titles[id]) || displayName("flow", id);
}
