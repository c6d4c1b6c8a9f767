// German, model-translated.
import type { LauncherWords, Words } from "./en";

export const deLauncher: LauncherWords = {
  chat: "Chat",
  close: "Chat schließen",
  news: "Neue Nachrichten",
};

export const de: Words = {
  message: "Nachricht schreiben",
  send: "Senden",
  attach: "Datei anhängen",
  assistant: "Automatischer Assistent",
  offline: "Keine Verbindung. Neuer Versuch läuft.",
  large: "Die Datei darf höchstens 10 MB haben.",
  expired: "Bitte laden Sie die Seite neu.",
  refused: "Diese Nachricht wurde nicht gesendet.",
  sound: "Ton",
  newChat: "Neuen Chat beginnen",
  waiting: "Wir sind gleich für Sie da.",
  usualWait: (time) => `Die Wartezeit beträgt etwa ${time}.`,
  busy: "Es dauert länger als üblich.",
  closed: "Wir haben gerade geschlossen.",
  leaveMessage: "Hinterlassen Sie eine Nachricht. Wir antworten, sobald wir zurück sind.",
  willReply: "Wir antworten, sobald wir zurück sind.",
  leaveAddress: "Nennen Sie uns Ihre Adresse, und wir antworten per E-Mail.",
  back: (day, time) => `Wieder da: ${day} um ${time}`,
  hours: "Öffnungszeiten",
  timeZone: "In Ihrer Zeitzone",
  closedDay: "Geschlossen",
  name: "Name",
  optionalName: "Name (optional)",
  address: "E-Mail-Adresse",
  purpose: "Wir nutzen sie, um Ihnen zu antworten.",
  start: "Chat beginnen",
  replyByMail: "Per E-Mail antworten",
  willMail: (email) => `Wenn Sie gehen, antworten wir an ${email}.`,
  change: "Ändern",
  wrongAddress: "Diese Adresse wurde nicht gespeichert.",
  joined: (name) => `${name} ist jetzt dabei`,
  typing: "Eine Antwort wird geschrieben",
  ended: "Der Chat ist beendet",
};
