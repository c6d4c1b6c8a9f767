export const launcher = {
  chat: "Chat",
  close: "Close the chat",
  news: "New messages",
};

export const words = {
  message: "Write a message",
  send: "Send",
  attach: "Attach a file",
  assistant: "Automatic assistant",
  offline: "No connection. Trying again.",
  large: "The file must have 1 byte to 10 MB.",
  type: "Files of this type cannot be sent.",
  expired: "Reload the page to go on.",
  tooLong: (count: string, limit: string) =>
    `The text has ${count} characters. Shorten it to ${limit}.`,
  refused: "This message could not be sent.",
  sound: "Sound",
  newChat: "Write to start a new chat",
  waiting: "We will be with you shortly.",
  usualWait: (time: string) => `The wait is about ${time}.`,
  busy: "This is taking longer than usual.",
  closed: "We are closed now.",
  leaveMessage: "Leave a message, and we will reply when we are back.",
  willReply: "We will reply when we are back.",
  leaveAddress: "Tell us where to write, and we will reply by e-mail.",
  back: (day: string, time: string) => `Back ${day} at ${time}`,
  hours: "Opening hours",
  timeZone: "In your time zone",
  closedDay: "Closed",
  name: "Name",
  optionalName: "Name (optional)",
  address: "E-mail address",
  purpose: "We use it to answer you.",
  start: "Start the chat",
  replyByMail: "Reply to me by e-mail",
  willMail: (email: string) => `If you leave, we will reply to ${email}.`,
  change: "Change",
  wrongAddress: "We could not save this address.",
  joined: (name: string) => `${name} joined`,
  typing: "A reply is being written",
  ended: "The chat has ended",
  help: "Help centre",
};

export type LauncherWords = typeof launcher;
export type Words = typeof words;
