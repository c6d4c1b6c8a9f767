import { Meter } from "ui";
import { t } from "../../platform/language";

/** A score below this needs a look. */
export const LOW = 70;

export const toneOf = (score: number) => (score < LOW ? "danger" : score < 90 ? "warn" : "ok");

export const Score = ({ score }: { score: number | null }) =>
  score === null ? (
    <span class="muted">{t("No transcript")}</span>
  ) : (
    <span class="row score">
      <b class="num">{score}</b>
      <Meter share={score / 100} tone={toneOf(score)} />
    </span>
  );

export function kindName(kind: string): string {
  const names: Record<string, string> = {
    required: t("Required phrase"),
    forbidden: t("Forbidden phrases"),
    silence: t("Longest silence"),
    talk_over: t("Talk-over"),
    response_time: t("Response time"),
    question: t("Question"),
  };
  return names[kind] ?? kind;
}
