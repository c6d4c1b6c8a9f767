import type { Message } from "../../language";
import type { Values } from "../shape";

/** A list from which a reference is chosen. */
export type Source =
  | ("queue" | "calendar" | "menu" | "skill" | "mailbox" | "event" | "caseType" | "user" | "step")
  | ("country" | "language" | "timeZone" | "register" | "medium" | "method")
  | ("owner" | "channel" | "channelKind" | "flow" | "article" | "do_not_call_list" | "outcome");

export interface Spec {
  label: Message;
  hint?: Message;
  source?: Source;
  /** "days" may repeat each year, and "dates" may not. */
  control?:
    | ("long" | "code" | "url" | "color" | "week" | "days" | "dates" | "voicemail" | "digits")
    | ("actions" | "labels" | "yesOrNo" | "holidays");
  /** What no value means. */
  empty?: Message;
  /** The placeholder, or the option that applies without a value. */
  example?: string;
  /** Completes what was typed, once the field is left. */
  complete?: (text: string) => string;
  /** Of a list or a map: the text of the button that adds an entry. */
  add?: Message;
  /** Of a list: what a new entry begins with. */
  entry?: Values;
  /** Of a map: the labels of its keys and its values, and the list of its keys. */
  key?: Message;
  item?: Message;
  keySource?: Source;
  /** Of a map: the names of the keys that presets have. */
  keyNames?: Record<string, Message>;
  /** Of a map whose entries have a title: what the key of a new one begins with. */
  newKey?: string;
}

/** By the last names of a field's path. A message stands for its label. */
export type Specs = Record<string, Spec | Message>;
