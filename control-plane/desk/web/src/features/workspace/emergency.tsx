// Tells an agent which emergency numbers this phone reaches.
import { SLOW } from "ui/query";
import { me, useQuery } from "../../platform/api";
import { locale, t } from "../../platform/language";

/** A line in the user's card, so that an agent knows before an emergency. */
export function EmergencyWarning() {
  const { status, routed, missing } =
    useQuery("GET /v1/emergency-numbers", {}, 6 * SLOW).data ?? {};
  if (status !== "missing" && status !== "declined") return null;
  return (
    <span class="emergency toned warn">
      {routed?.length ? t("No calls to {0}", missing?.join(", ") ?? "") : t("No emergency calls")}
    </span>
  );
}

export function EmergencyNotice() {
  const numbers = useQuery("GET /v1/emergency-numbers", {}).data;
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
