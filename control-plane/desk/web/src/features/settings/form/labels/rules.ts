// The fields that only rules have.
import type { Specs } from "./spec";

const hint =
  "Whole words match, and a final * allows any ending. Chinese and Japanese words also match inside a sentence.";

export const RULES: Specs = {
  "flow.steps.change": { label: "Change the conversation", control: "actions" },
  "flow.idle_minutes": { label: "Minutes without activity" },
  "flow.subject": { label: "The subject has one of", hint },
  "flow.words": { label: "The subject or the message has one of", hint },
  "flow.sender": { label: "The sender is one of", example: "@example.com" },
  "flow.is_paused": { label: "Pause this rule" },
  filter: "Conversation",
  "filter.channel": { label: "Channel", source: "channel", empty: "All" },
  "filter.queue": { label: "Queue", source: "queue", empty: "All" },
  "filter.status": { label: "Status", empty: "All" },
  "filter.priority": { label: "Priority", empty: "All" },
  "filter.label": { label: "It has all these labels", control: "labels" },
  "filter.agent": { label: "Owner", source: "owner", empty: "All" },
  "filter.medium": { label: "Kind of channel", source: "channelKind", empty: "All" },
  "filter.is_email": { label: "E-mail|medium", control: "yesOrNo" },
  "filter.overdue": { label: "Overdue", control: "yesOrNo" },
  "filter.close_reason": { label: "Resolved as", empty: "All" },
  "filter.from": { label: "Began at or after (Unix milliseconds)" },
  "filter.to": { label: "Began before (Unix milliseconds)" },
};
