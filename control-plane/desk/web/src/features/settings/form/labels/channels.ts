// The fields of the text channels.
import type { Specs } from "./spec";

/** Makes a URL of a host and a port. Both kinds of URL use TLS. */
const toUrl = (schemeOf: (host: string) => string) => (text: string) =>
  text && !text.includes("://") ? `${schemeOf(text)}://${text.trim()}` : text;

export const CHANNELS: Specs = {
  bot: "The bot answers first",
  greeting: "Automatic first reply",
  assignment: { label: "Assignment", example: "offer" },
  "email.assignment": { label: "Assignment", example: "auto" },
  survey: { label: "Ask for a rating when a conversation is resolved" },
  help_centre: { label: "Offer the help centre in the widget" },
  keep_owner: "A conversation stays with an owner who is offline",
  reply_minutes: { label: "Reply target (minutes)", example: "15" },
  "chat.reply_minutes": { label: "Reply target (minutes)", example: "2" },
  "email.reply_minutes": { label: "Reply target (minutes)", example: "480" },

  "chat.title": {
    label: "Title",
    hint: "Your company's name. It heads the widget and the help centre.",
  },
  "chat.welcome": "Welcome text",
  origins: {
    label: "Websites",
    example: "https://shop.example.com",
    hint: "Only these may show the widget.",
    complete: (text) => (text.includes("://") ? text : `https://${text}`).replace(/\/$/, ""),
  },
  color: { label: "Colour", control: "color", example: "#3b55d9" },
  logo: { label: "URL of the logo", control: "url" },
  side: { label: "Side of the page", example: "right" },
  ask_address: { label: "Ask for a name and an e-mail address", example: "when_away" },
  "chat.mail_channel": { label: "Mailbox for unseen replies", source: "mailbox" },
  mails_per_day: "Most e-mails a day",
  visitors_per_minute: "Most new visitors a minute",
  file_types: {
    label: "File types that visitors may send",
    empty: "Default",
    hint: "By default, pictures, recordings and documents. An empty list turns uploads off.",
  },
  upload_mib_per_day: "Most uploads a day (MiB)",

  address: { label: "E-mail address", example: "Support <support@example.com>" },
  imap: {
    label: "Incoming server (IMAP)",
    example: "mail.example.com:993",
    hint: "Its name and port, as your provider gives them.",
    complete: toUrl((host) => (host.endsWith(":143") ? "imap" : "imaps")),
  },
  smtp: {
    label: "Outgoing server (SMTP)",
    example: "mail.example.com:587",
    complete: toUrl((host) => (/:(?!465$)\d+$/.test(host) ? "smtp" : "smtps")),
  },
  user: "User name",
  "email.user": { label: "User name", hint: "Empty: the address." },
  folder: { label: "Folder", example: "INBOX" },
  import_days: { label: "Import older mail (days)", example: "0" },
  smtp_without_login: "Send without logging in",
  forms: { label: "Senders of web forms", hint: "Their Reply-To names the customer." },
  authserv_id: { label: "Server that verifies senders", hint: "The check proposes its name." },
  signature: "Signature",
  format: { label: "Format of replies", example: "text" },
  automatic_per_hour: "Most automatic e-mails an hour",

  oauth: { label: "OAuth login", hint: "Microsoft 365 and Gmail need it in place of a password." },
  grant: { label: "Grant type", example: "client_credentials" },
  token_url: { label: "Token URL", control: "url" },
  client_id: "Client ID",
  scope: "Scope",
  "oauth.subject": "User that a service account acts for",
  "auth.subject": "User that a service account acts for",
  header: "Header",

  from: { label: "Sender's number", example: "+442079460100" },
  account_sid: "Account SID",
  account_id: "ID of the page or the account",
  phone_number_id: "Phone number ID",
  business_account_id: {
    label: "Business account ID",
    hint: "With it, the templates are read from WhatsApp.",
  },
  human_agent: "Meta has approved the tag HUMAN_AGENT",
  data_url: { label: "URL for files", control: "url" },
  reply_window_hours: "Reply window (hours)",
  templates: "Templates",
  "templates.language": { label: "Language code", example: "en_US" },
  text: { label: "Text", control: "long" },
  header_media: { label: "File in the header", empty: "None" },
  buttons: "Buttons",
};
