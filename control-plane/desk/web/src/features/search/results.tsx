import { useState } from "preact/hooks";
import { Button, Callout, Empty } from "ui";
import { ONCE } from "ui/query";
import { useQuery } from "../../platform/api";
import { t } from "../../platform/language";
import { Loaded } from "../../platform/page";
import type { Operations } from "../../schema";
import { HitRow } from "./hit";

export type Params = Operations["POST /v1/search"]["params"];

/** After so many pages without a result, the user decides whether the search goes on. */
const EMPTY_PAGES_MAX = 20;

interface Props {
  query: string;
  params: Params;
  /** The ids on the pages before this one. */
  shown?: string[];
  emptyPages?: number;
}

/** One page of results, followed by the next once that is wanted. */
export function Results({ query, params, shown = [], emptyPages = 0 }: Props) {
  const [wantsMore, setWantsMore] = useState(false);
  const page = useQuery("POST /v1/search", params, ONCE, { query });
  return (
    <Loaded query={page}>
      {({ items, next, is_complete }) => {
        const hits = items.filter(({ id }) => !shown.includes(id));
        const goesOn = wantsMore || (hits.length === 0 && emptyPages < EMPTY_PAGES_MAX);
        return (
          <>
            {!is_complete && !params.cursor && (
              <div class="row incomplete" role="status">
                <Callout tone="warn">
                  {t("The search index is not complete yet, so some results may be missing.")}
                </Callout>
                <Button onClick={page.refresh}>{t("Try again")}</Button>
              </div>
            )}
            {hits.map((hit) => (
              <HitRow key={hit.id} hit={hit} />
            ))}
            {next && goesOn && (
              <Results
                query={query}
                params={{ ...params, cursor: next }}
                shown={[...shown, ...hits.map(({ id }) => id)]}
                emptyPages={wantsMore ? 0 : emptyPages + 1}
              />
            )}
            {next && !goesOn && (
              <Button kind="more" onClick={() => setWantsMore(true)}>
                {t("Search older records")}
              </Button>
            )}
            {!next && shown.length + hits.length === 0 && (
              <div role="status">
                <Empty icon="search" title={t("Nothing was found.")}>
                  <p>{t("Try fewer words, or remove a filter.")}</p>
                </Empty>
              </div>
            )}
          </>
        );
      }}
    </Loaded>
  );
}
