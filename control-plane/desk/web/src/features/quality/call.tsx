import { t } from "../../platform/language";
import { CallPage } from "../workspace/page";
import { ScoreBadge, Scorecard, useEvaluation } from "./scorecard";

/** A past call, and beside it its scorecard if it has one that the user may read. */
export function CallReviewPage({ id }: { id: string }) {
  const { data } = useEvaluation(id);
  return (
    <>
      <CallPage id={id} />
      {data && (
        <aside class="pane review" aria-label={t("Scorecard")}>
          <header class="topbar">
            <h2 class="grow">{t("Scorecard")}</h2>
            <ScoreBadge score={data.evaluation.score} />
          </header>
          {/* biome-ignore lint/a11y/noNoninteractiveTabindex: it scrolls */}
          <div class="scroll" tabIndex={0}>
            <Scorecard {...data} />
          </div>
        </aside>
      )}
    </>
  );
}
