// The kinds of steps that a flow has.

import { language } from "../../../platform/language";
import { queueName } from "../../../platform/names";
import { useActionsSummary } from "../../../records/conversations/actions";
import type { BodyProps } from "../editor/sections";
import { asList, asText, asValues, type Json, type Values } from "../form/shape";
import { t } from "../language";
import { isRuleEvent } from "../rules/steps";
import { Diagram, type Grammar } from "./diagram";

const EXITS = "next otherwise";
const KINDS: Grammar["kinds"] = {
  say: { title: "Say", icon: "chat", keys: "say next", initial: { say: "" } },
  ask: { title: "Ask", icon: "keys", keys: `ask expect choices ${EXITS}`, initial: { ask: "" } },
  confirm: {
    title: "Confirm",
    icon: "check",
    keys: `confirm ${EXITS}`,
    initial: { confirm: "" },
  },
  call: {
    title: "Use a connector",
    icon: "nodes",
    keys: `call input ${EXITS}`,
    initial: { call: "" },
  },
  search: {
    title: "Search articles",
    icon: "book",
    keys: `search ${EXITS}`,
    initial: { search: "" },
  },
  case: { title: "Case", icon: "case", keys: "case next", initial: { case: {} } },
  change: {
    title: "Change the conversation",
    icon: "inbox",
    keys: `change ${EXITS}`,
    initial: { change: {} },
  },
  approve: {
    title: "Get approval",
    icon: "shield",
    keys: `approve timeout_minutes ${EXITS}`,
    initial: { approve: "" },
  },
  wait: {
    title: "Wait|verb",
    icon: "snooze",
    keys: `wait ${EXITS}`,
    initial: { wait: { minutes: 60 } },
  },
  set: { title: "Set variables", icon: "tag", keys: "set next", initial: { set: {} } },
  handover: { title: "Hand over", icon: "headset", keys: "handover", initial: { handover: "" } },
  branches: {
    title: "Branch",
    icon: "route",
    keys: "branches next",
    initial: { set: {}, branches: [] },
  },
};

/** Returns a translated text in the user's language, or else in any. */
export const inOneLanguage = (text: Json) =>
  asText(text) || asText(asValues(text)[language] ?? Object.values(asValues(text))[0]);

/** A step that only branches sets no variables. */
function kindOf(step: Values) {
  if (step.branches && JSON.stringify(step.set) === "{}") return "branches";
  return Object.keys(KINDS).find((kind) => kind in step) ?? "say";
}

const SHARED = {
  kinds: KINDS,
  advanced: "branches timeout_minutes otherwise",
  kindOf,
  promptOf: (step: Values) => inOneLanguage(step.ask ?? step.say),
  exitsOf: (step: Values) => [
    ...asList(step.branches).map((_, index) => ({
      label: t("Branch {0}", index + 1),
      path: ["branches", `${index}`, "next"],
    })),
    { label: "", path: ["next"] },
    { label: "confirm" in step ? t("No") : t("Failure"), path: ["otherwise"] },
  ],
};

const RULE_KEYS = "idle_minutes subject words sender is_paused";
const FLOW = { keys: "keywords examples title on", unused: `${RULE_KEYS} filter` };
const RULE = { keys: `on ${RULE_KEYS}`, unused: "keywords examples title" };

export function FlowDiagram(props: BodyProps) {
  const describe = useActionsSummary();
  const summaryOf = (step: Values) => {
    if (step.change) return describe(asValues(step.change));
    return queueName(asText(step.handover)) || inOneLanguage(step[kindOf(step)]);
  };
  const own = isRuleEvent(asText(props.values.on)) ? RULE : FLOW;
  return <Diagram {...props} grammar={{ ...SHARED, ...own, summaryOf }} />;
}
