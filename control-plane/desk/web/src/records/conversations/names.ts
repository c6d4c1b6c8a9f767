import type { IconName, State } from "ui";
import type { Schemas } from "../../platform/api";
import { t } from "../../platform/language";

export type Conversation = Schemas["ConversationView"];

export const isSms = (medium: string) => medium === "kannel" || medium === "twilio";

export function iconOf(medium = ""): IconName {
  if (medium === "email") return "mail";
  if (medium === "whatsapp") return "whatsapp";
  return isSms(medium) ? "sms" : "chat";
}

export const customerName = ({ name }: Conversation) => name || t("Visitor");

export function mediumName({ medium, channel }: Pick<Conversation, "medium" | "channel">): string {
  const names: Record<string, string> = {
    chat: t("Chat"),
    email: t("E-mail"),
    whatsapp: "WhatsApp",
    messenger: "Messenger",
    instagram: "Instagram",
    line: "LINE",
    telegram: "Telegram",
  };
  return isSms(medium) ? "SMS" : (names[medium] ?? channel);
}

export function stateOfConversation({ state, is_unanswered }: Conversation): State {
  if (state === "bot") return { tone: "busy", word: t("With the bot") };
  if (state === "waiting") return { tone: "warn", word: t("Waiting") };
  if (state === "closed") return { tone: "idle", word: t("Closed") };
  return is_unanswered
    ? { tone: "warn", word: t("Needs a reply") }
    : { tone: "ok", word: t("Replied") };
}

/** One character outside the GSM alphabet makes all segments shorter. */
export function smsSegments(text: string): number {
  const isGsm = /^[ -_a-~\n\r£¥èéùìòÇØøÅåΔΦΓΛΩΠΨΣΘΞÆæßÉ¤¡ÄÖÑÜ§¿äöñüà€]*$/.test(text);
  const length = text.length + (isGsm ? (text.match(/[\^{}\\[\]~|€]/g)?.length ?? 0) : 0);
  if (length <= (isGsm ? 160 : 70)) return Math.min(length, 1);
  return Math.ceil(length / (isGsm ? 153 : 67));
}
