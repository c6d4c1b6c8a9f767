// Which numbers are emergency numbers, and what an agent is told when such a call fails.
import { SLOW } from "ui/query";
import { useQuery } from "../../platform/api";
import { t } from "../../platform/language";
import { isEmergencyNumber } from "./numbers";

/** Kept, so that a call needs no answer from desk. */
let known: string[] = [];

export function useEmergencyNumbers(intervalMs = SLOW) {
  const { data } = useQuery("GET /v1/emergency-numbers", {}, intervalMs);
  if (data && data.status !== "unknown") known = [...data.routed, ...data.missing];
  return data;
}

export const isEmergency = (number: string) => isEmergencyNumber(number, known);

export function describeEmergencyFailure(number: string, detail?: string): string {
  const text = t("The emergency call to {0} failed. Use another phone now.", number);
  return detail ? `${text} (${detail})` : text;
}
