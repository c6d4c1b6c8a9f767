// The fields of locale packs and market packs.
import type { Specs } from "./spec";

export const PACKS: Specs = {
  greetings: {
    label: "Greetings for agents",
    key: "Form of address",
    item: "Text",
    keySource: "register",
  },
  empathy: {
    label: "Phrases for upset customers",
    key: "Form of address",
    item: "Text",
    keySource: "register",
  },
  required: {
    label: "Required phrases",
    item: "Phrases",
    hint: "The agent must use one phrase of each entry.",
    keyNames: { greeting: "Greeting", closing: "Closing", recording_notice: "Recording notice" },
  },
  forbidden: "Forbidden phrases",
  vocabulary: { label: "Vocabulary", key: "Word", item: "Mistaken for" },
  triggers: "Mask what follows",
  code_triggers: "Mask a code that follows",
  identity_words: "Mask an identity number that follows",
  reference_words: "Words that name a harmless value",
  linking_words: "Words that link a value",
  change_words: "Words for a change",
  expiry_words: "Words for an expiry date",
  digit_words: "Words for digits",
  two_digit_words: "Words for two digits",

  needs_legal_review: "It still needs legal review",
  recording_notice: "Recording notice",
  calling: "Rules for campaigns",
  "calling.hours": { label: "Calling hours", control: "week", empty: "Always" },
  easter_holidays: "Holidays in days after Easter Sunday",
  needs_opt_out: "Campaigns must offer to stop further calls",
  forbids_predictive: "Forbid predictive dialling",
  attempts_per_30_days: "Attempts for each number in 30 days",
  abandoned_pause_hours: "Pause after an abandoned call (hours)",
  caller_prefixes: "Required prefixes of the caller ID",
  registry: "National do-not-call registry",
  "registry.lists": "Its lists' names begin with",
  "registry.days": "Renew within (days)",
};
