// The fields of the bot's tests.
import type { Specs } from "./spec";

export const TESTS: Specs = {
  tests: { label: "Tests", add: "Add a test", entry: { name: "", turns: [{ say: "" }] } },
  turns: { label: "Turns", add: "Add a turn" },
  "turns.say": { label: "The customer writes", control: "long" },
  "turns.answers": { label: "It answers with the article", source: "article" },
  "turns.starts": { label: "It starts the flow", source: "flow" },
  "turns.asks": { label: "It asks the step", example: "order-tracking.postcode" },
  "turns.calls": { label: "It runs the action", example: "store.order" },
  "turns.contains": "Its reply contains",
  "turns.lacks": "Its reply does not contain",
  "turns.offers": { label: "It offers the articles", source: "article" },
  "turns.hands_over": "It hands over",
  "turns.calls_nothing": "It runs no action",
  responses: {
    label: "Example responses",
    hint: "What each action of a connector returns, as JSON. An action without one fails.",
    key: "Action of a connector",
    item: "Response",
  },
};
