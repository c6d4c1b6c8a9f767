import type { IconName, State } from "ui";
import type { Schemas } from "../../platform/api";
import { duration, nearMoment } from "../../platform/format";
import { t } from "../../platform/language";
import { displayName } from "../../platform/names";

export type Conversation = Schemas["ConversationView"];

export const isSms = (medium: string) => medium === "kannel" || medium === "twilio";

/** It takes no written reply. */
export const isCall = (medium: string) => medium === "voicemail" || medium === "call";

export function iconOf(medium = ""): IconName {
  if (medium === "email") return "mail";
  if (medium === "voicemail") return "voicemail";
  if (medium === "call") return "phone";
  if (medium === "whatsapp") return "whatsapp";
  return isSms(medium) ? "sms" : "chat";
}

/** Its five digits follow from the contact, so a visitor has them in every chat. */
export const visitorName = (contactId: string) =>
  t("Visitor {0}", `${10_000 + (Number.parseInt(contactId.slice(-8), 16) % 90_000 || 0)}`);

/** A forward belongs to the customer's contact, but is with somebody else. */
export const customerName = ({ name, contact_id, is_forward, address }: Conversation) =>
  (is_forward ? address || t("Third party") : name) || visitorName(contact_id);

export const titleOf = (conversation: Conversation) =>
  `#${conversation.number ?? ""} ${conversation.subject || customerName(conversation)}`;

/** Returns what stands for a conversation in a list. That of a voicemail would be a file's name. */
export function excerptOf(conversation: Conversation, part: "question" | "preview") {
  const { medium, subject, voicemail_s } = conversation;
  if (medium !== "voicemail") return subject || conversation[part];
  return voicemail_s ? `${t("Voicemail")} ${duration(voicemail_s * 1000)}` : t("Voicemail");
}

export const CLOSE_REASONS = { spam: t("Spam"), duplicate: t("Duplicate") };

/** A waiting or resolved conversation only remembers its last agent. */
export const ownerOf = ({ state, agent }: Conversation) => (state === "active" ? agent : null);

export const PRIORITIES: Record<Conversation["priority"], string> = {
  low: t("Low"),
  normal: t("Normal"),
  high: t("High"),
  urgent: t("Urgent"),
};

export function mediumName({ medium, channel }: Pick<Conversation, "medium" | "channel">): string {
  const names: Record<string, string> = {
    chat: t("Chat"),
    email: t("E-mail|medium"),
    voicemail: t("Voicemail"),
    call: t("Call"),
    whatsapp: "WhatsApp",
    messenger: "Messenger",
    instagram: "Instagram",
    line: "LINE",
    telegram: "Telegram",
  };
  // This channel is not configured, so reports do not know its medium.
  if (channel === VOICEMAILS) return t("Voicemail");
  return isSms(medium) ? "SMS" : (names[medium] ?? displayName("channel", channel));
}

export function stateOfConversation(conversation: Conversation): State {
  const { state, status, snoozed_until, waiting_since, is_unanswered } = conversation;
  const { close_reason, awaited_case_id } = conversation;
  if (state === "bot") return { tone: "busy", word: t("With the bot") };
  if (state === "waiting") return { tone: "warn", word: t("Unassigned") };
  if (state === "closed" && close_reason)
    return { tone: "idle", word: CLOSE_REASONS[close_reason] };
  if (state === "closed") return { tone: "idle", word: t("Resolved conversation") };
  if (status === "pending") return { tone: "idle", word: t("Waiting for the customer") };
  if (status === "snoozed" && awaited_case_id)
    return { tone: "idle", word: t("Waiting for a case") };
  if (snoozed_until)
    return { tone: "idle", word: t("Snoozed until {0}", nearMoment(snoozed_until)) };
  if (waiting_since) return { tone: "warn", word: t("Needs a reply") };
  // No reply is owed to a visitor who has left.
  return is_unanswered
    ? { tone: "idle", word: t("Not answered") }
    : { tone: "ok", word: t("Replied") };
}

/** One character outside the GSM alphabet makes all segments shorter. */
export function smsSegments(text: string): number {
  const isGsm = /^[ -_a-~\n\r£¥èéùìòÇØøÅåΔΦΓΛΩΠΨΣΘΞÆæßÉ¤¡ÄÖÑÜ§¿äöñüà€]*$/.test(text);
  const length = text.length + (isGsm ? (text.match(/[\^{}\\[\]~|€]/g)?.length ?? 0) : 0);
  if (length <= (isGsm ? 160 : 70)) return Math.min(length, 1);
  return Math.ceil(length / (isGsm ? 153 : 67));
}

/** The channel of the calls that the bot has answered. */
export const CALLS_OF_BOT = ".call";
export const VOICEMAILS = ".voicemail";

/** The router's channel `chat` also carries voicemail. */
export const chatsName = (hasVoicemail: boolean) =>
  hasVoicemail ? t("Chat, messengers and voicemail") : t("Chat and messengers");
