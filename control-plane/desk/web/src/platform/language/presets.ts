// The outcomes, away reasons and case types that desk begins with. They are stored in English, so
// that each user reads them in their own language, and programs and reports see one value.
import { t } from ".";
import type { Message } from "./messages";

const NAMES: Message[] = [
  "Resolved",
  "Follow-up|outcome",
  "Sale",
  "Wrong number",
  "Voicemail",
  "Do not call",
  "Break",
  "Meal",
  "Training",
  "Question",
  "Sales lead",
  "Damaged goods",
  "Repair",
  "Name|person",
  "E-mail",
  "Interest",
  "Order",
  "Damage",
  "Amount",
  "Product",
  "Fault",
  "Address",
  "Visit",
  "Qualified",
  "Dispatched",
  "Repaired",
];

/** Returns any other name as it is. */
export function presetName(name?: string | null) {
  const message = NAMES.find((it) => it.split("|")[0] === name);
  return message ? t(message) : (name ?? "");
}

export const presetOptions = (names: string[]) =>
  Object.fromEntries(names.map((name) => [name, presetName(name)]));
