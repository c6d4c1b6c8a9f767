// The links and the words for what the bot does.

import { url } from "ui";
import type { Schemas } from "../../../platform/api";
import { displayName } from "../../../platform/names";
import { t } from "../language";

export type Overview = Schemas["BotOverview"];
type TitleOf = (id: string) => string;
export type Step = Schemas["BotStep"];

export const flowHref = (name: string) => url`/settings/flows?kind=flow&edit=${name}`;
export const articleHref = (name: string) => url`/knowledge/${name}`;
export const testsHref = (name: string) => url`/bot/tests?kind=test&edit=${name}`;

export const stepsOf = <K extends Step["kind"]>(steps: Step[], kind: K) =>
  steps.filter((step): step is Extract<Step, { kind: K }> => step.kind === kind);

/** Returns the expectations of a test that these steps meet. */
export function expectationsOf(steps: Step[]) {
  return {
    answers: stepsOf(steps, "say").find(({ source }) => source)?.source?.article,
    offers: stepsOf(steps, "offer")[0]?.names,
    starts: stepsOf(steps, "flow")[0]?.name,
    asks: stepsOf(steps, "ask").at(-1)?.step,
    calls: stepsOf(steps, "call")[0]?.action,
    hands_over: stepsOf(steps, "handover").length > 0 || undefined,
  };
}

export function describeReply(reply: Schemas["BotFirstReply"], titleOf: TitleOf): string {
  switch (reply.kind) {
    case "answer":
      return t("Answers with {0}", titleOf(reply.article));
    case "flow":
      return t("Starts {0}", displayName("flow", reply.name));
    case "offer":
      return t("Offers {0}", reply.names.map(titleOf).join(", "));
    case "rephrase":
      return t("Asks for other words");
    case "handover":
      return t("Hands over");
    default:
      return t("Says a phrase");
  }
}

/** Returns one phrase for each expectation of a turn. */
export function describeTurn(turn: Partial<Schemas["BotTestTurn"]>, titleOf: TitleOf): string[] {
  const phrases = [
    turn.answers && t("Answers with {0}", titleOf(turn.answers)),
    turn.offers?.length && t("Offers {0}", turn.offers.map(titleOf).join(", ")),
    turn.starts && t("Starts {0}", displayName("flow", turn.starts)),
    turn.calls && t("Runs {0}", turn.calls),
    turn.asks && t("Asks {0}", turn.asks),
    turn.hands_over && t("Hands over"),
    turn.calls_nothing && t("Runs no action"),
    turn.contains && t("Says “{0}”", turn.contains),
    turn.lacks && t("Does not say “{0}”", turn.lacks),
  ];
  return phrases.flatMap((phrase) => phrase || []);
}
