import type { Message } from "../../language";

/** The names of options, by the last names of their field's path. */
export const CHOICES: Record<string, Record<string, Message>> = {
  assignment: {
    offer: "It rings, and the agent accepts",
    auto: "A free agent gets it at once",
    manual: "Agents take it from Unassigned",
  },
  side: { left: "Left", right: "Right" },
  ask_address: { first: "Before the chat", when_away: "When nobody answers", never: "Never" },
  format: { text: "Plain text", markdown: "Formatted" },
  grant: {
    client_credentials: "Client credentials",
    refresh_token: "Refresh token",
    jwt_bearer: "Service account",
  },
  header_media: { image: "Image", video: "Video", document: "Document" },
  "auth.kind": {
    bearer: "Bearer token",
    header: "Header",
    basic: "User name and password",
    oauth: "OAuth login",
  },
  on: {
    "case.created": "A case is opened",
    "case.overdue": "A case is overdue",
    "case.resolved": "A case is resolved",
    "conversation.created": "A conversation begins",
    "message.received": "A customer writes",
    "conversation.overdue": "A reply is overdue",
    "conversation.upset": "A customer seems upset",
    "conversation.idle": "A conversation is idle",
    "conversation.closed": "A conversation is resolved",
  },
  "filter.status": {
    open: "Open conversation",
    pending: "Waiting for the customer",
    snoozed: "Snoozed conversation",
    resolved: "Resolved conversation",
  },
  "filter.priority": { low: "Low", normal: "Normal", high: "High", urgent: "Urgent" },
  "filter.close_reason": { spam: "Spam", duplicate: "Duplicate" },
  "bot.model": {
    off: "Not used",
    choose: "It chooses among your texts",
    write: "It writes from your articles, and can be wrong",
  },
  expect: {
    text: "Text|kind",
    code: "A code, such as an order number",
    number: "Number|numeric",
    email: "E-mail address",
    file: "File",
  },
  mode: {
    preview: "Preview: the agent decides to call",
    progressive: "Progressive: one call for each free agent",
    predictive: "Predictive: more calls than free agents",
    agentless: "Agentless: plays a message",
  },
  dispositions: { suppress: "Never call again", machine: "Count as an answering machine" },
  action: {
    tag: "Mark the call as spam",
    challenge: "Ask for a key",
    voicemail: "Voicemail",
    reject: "Reject",
  },
};
