// The steps of a rule that its form can show: a message, a change, or the two in this order.
import { asText, asValues, type Json, type Values } from "../form/shape";

export interface PlainSteps {
  say: Json;
  change: Values;
}

export const isRuleEvent = (on = "") => /^(conversation|message)\./.test(on);

const keysOf = (step: Json) => Object.keys(asValues(step)).sort().join(" ");

/** Returns nothing if it has other steps. `changeStep` is the name of the one that changes. */
export function readSteps(value: Json): (PlainSteps & { changeStep: string }) | undefined {
  const steps = asValues(value);
  const { say, next } = asValues(steps.start);
  const changeStep = asText(next) || "start";
  const names = next ? ["start", changeStep] : ["start"];
  const form = names.map((name) => keysOf(steps[name])).join(", ");
  const isPlain = ["change", "say", "next say, change"].includes(form);
  return isPlain && Object.keys(steps).length === names.length
    ? { say, change: asValues(asValues(steps[changeStep]).change), changeStep }
    : undefined;
}

/** The message comes first, because the change may resolve the conversation. */
export function writeSteps({ say, change }: PlainSteps): Values {
  if (!say) return { start: { change } };
  if (Object.keys(change).length === 0) return { start: { say } };
  return { start: { say, next: "change" }, change: { change } };
}
