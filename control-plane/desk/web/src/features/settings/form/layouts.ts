// The sections of each form, with their fields. SECRETS stands for the fields of the secret.
// Fields that are in no section are folded under "Advanced".
import type { Message } from "../language";

type Layout = [Message, string][];

const ROUTING: Layout = [["Routing", "queue assignment reply_minutes bot greeting survey"]];
const account = (keys: string): Layout => [["Account", `${keys} SECRETS`], ...ROUTING];

export const LAYOUTS: Record<string, Layout> = {
  chat: [
    ["Website", "origins"],
    // Beside the preview.
    ["Appearance", "color side logo help_centre title welcome"],
    ...ROUTING,
    ["Visitors", "ask_address mail_channel SECRETS"],
  ],
  email: [
    ["Account", "address user SECRETS"],
    ["Mail servers", "imap smtp"],
    ...ROUTING,
    ["Authentication", "oauth"],
    ["Replies", "format signature"],
  ],
  whatsapp: account("phone_number_id business_account_id"),
  messenger: account("account_id"),
  instagram: account("account_id"),
  line: account(""),
  telegram: account(""),
  twilio: account("account_sid from"),
  kannel: account("url user from country"),
  api: account("url"),
  webhook: [["General", "url events SECRETS"]],
  connector: [
    ["Connection", "title url auth SECRETS"],
    ["Data and actions", "lookup actions"],
  ],
  queue: [
    ["General", "calendar"],
    ["Waiting", "target_s max_wait_s max_waiting priority_s hold_music"],
    ["Agents", "ring_s wrap_s last_agent_s"],
  ],
  calendar: [["General", "time_zone hours except"]],
  centre: [["General", "skills"]],
  campaign: [
    ["General", "mode queue skill from"],
    ["Whom to call, and when", "needs_consent lists hours except"],
    ["Attempts", "attempts attempts_per_day retry_minutes dispositions"],
    ["Predictive and agentless calls", "ring_s ceiling_percent record detects_machines message"],
  ],
  workforce: [
    ["Goals", "time_zone service_level_percent occupancy_percent shrinkage_percent"],
    ["Forecast", "factors queues"],
    ["Roster", "teams leave"],
  ],
  live: [
    [
      "Service level (%)",
      "voice_percent chat_percent messenger_percent email_percent voicemail_percent",
    ],
    [
      "Alerts",
      "service_level_customers waiting_customers call_wait_s overdue_minutes no_agent_s long_call_minutes",
    ],
  ],
  workspace: [
    ["General", "language country register dispositions conversation_dispositions away_reasons"],
    ["Calls", "reconnect_dropped_calls vip_priority_s last_agent_days survey"],
    ["Call-backs", "callback_hours callback_grace_minutes callback_days callback_needs_open_queue"],
    ["E-mail to users", "mail_notifications notification_channel"],
    ["Privacy", "transcribe_waiting mask_ibans detect_sentiment allow_remote_sentiment retention"],
  ],
  bot: [
    ["General", "model"],
    ["Answers", "welcome disclosure source feedback offer none_of_these try_again"],
    ["Messages", "thanks goodbye cancelled not_understood wrong_answer handover"],
    ["Calls", "spoken_not_understood spoken_handover spoken_wait spoken_anything_else"],
    ["Words", "agent_words greeting_words thanks_words"],
  ],
  security: [
    ["Login", "require_second_factor idle_minutes mail_channel"],
    ["Limits", "records_per_hour sms_segments_per_day"],
  ],
  quality: [["General", "required forbidden silence talk_over response_time questions"]],
  pack: [
    ["Agents", "greetings required forbidden"],
    ["Transcripts", "vocabulary triggers"],
    ["Bot", "person_phrases cancel_phrases repeat_phrases goodbye_phrases unhelpful_phrases"],
    [
      "Words",
      "yes_words no_words more_words greeting_phrases salutation_words thanks_phrases backchannel_words digit_names",
    ],
  ],
  market: [["General", "needs_legal_review recording_notice required retention calling"]],
};
