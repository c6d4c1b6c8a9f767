import { callResultName } from "../../platform/format";
import { t } from "../settings/language";

export function nameOfResult(result: string | null): string {
  const names: Record<string, string> = {
    waiting: t("Still waiting"),
    no_reply: t("Needed no reply"),
    resolved: t("Resolved"),
    long_abandoned: t("Abandoned"),
    short_abandoned: t("Short abandons"),
    voicemail: t("Voicemail in opening hours"),
  };
  return names[result ?? ""] ?? callResultName(result);
}
