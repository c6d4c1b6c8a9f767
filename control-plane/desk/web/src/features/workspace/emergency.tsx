// Tells an agent which emergency numbers this phone reaches.
import { SLOW } from "ui/query";
import { me } from "../../platform/api";
import { locale, t } from "../../platform/language";
import { useEmergencyNumbers } from "../../records/tickets/emergency";
import { useAgent } from "../../records/tickets/phone";

/** A line in the user's card, so that an agent knows before an emergency. */
export function EmergencyWarning() {
  const { status, routed, missing } = useEmergencyNumbers(6 * SLOW) ?? {};
  if (status !== "missing" && status !== "declined") return null;
  return (
    <span class="emergency toned warn">
      {routed?.length ? t("No calls to {0}", missing?.join(", ") ?? "") : t("No emergency calls")}
    </span>
  );
}

export function EmergencyNotice() {
  const numbers = useEmergencyNumbers();
  const agent = useAgent();
  // A direct call needs only the phone, which an agent who only writes does not have yet.
  if ((agent?.phone?.otherTab ?? agent?.phone ?? agent)?.error)
    return (
      <div class="notice danger" role="alert">
        {t("This phone cannot call now. In an emergency, use another phone.")}
      </div>
    );
  const restriction = me.value?.user?.rights.dial.length ? null : (
    <p class="secondary">{t("You may call only emergency numbers.")}</p>
  );
  if (!numbers || numbers.status === "unknown") return restriction;
  const { status, country, routed, missing } = numbers;
  const reason =
    status === "declined"
      ? t("Your company has chosen not to offer emergency calls here. Use another phone.")
      : t("Emergency calls are not set up. Use another phone, and tell your administrator.");
  return (
    <>
      {routed.length > 0 && restriction}
      {routed.length > 0 && (
        <p class="secondary">
          {t(
            "In an emergency, call {0} and say where you are. This reaches the services in {1}. Elsewhere, use a local phone.",
            routed.join(" / "),
            new Intl.DisplayNames(locale, { type: "region" }).of(country) ?? country,
          )}
        </p>
      )}
      {status !== "routed" && (
        <div class="notice warn stack tight" role="status">
          {missing.length > 0 && <b>{t("No calls to {0}", missing.join(", "))}</b>}
          {reason}
        </div>
      )}
    </>
  );
}
