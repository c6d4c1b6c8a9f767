import { Status } from "ui";
import { SLOW } from "ui/query";
import { useQuery } from "../../platform/api";
import { shows } from "../../platform/changes";
import { recently } from "../../platform/format";
import { t } from "../../platform/language";
import { Linked } from "../../platform/linked";

shows("GET /v1/conversations/{id}/visitor", "visitor");

/** Where a web chat's visitor is, and whether a reply still arrives. */
export function VisitorDetails({ conversationId: id }: { conversationId: string }) {
  const visitor = useQuery("GET /v1/conversations/{id}/visitor", { id }, 3 * SLOW).data;
  if (!visitor) return null;
  const { is_online, page, gets_mail, email, mailed_at } = visitor;
  return (
    <div class="visitor small muted">
      {is_online !== null && (
        <Status
          tone={is_online ? "ok" : "idle"}
          word={is_online ? t("On the website") : t("Has left the website")}
        />
      )}
      {page && (
        <p>
          <Linked text={page} />
        </p>
      )}
      {gets_mail && (
        <p>
          {t("Unseen replies are sent by e-mail.")} <bdi>{email}</bdi>
        </p>
      )}
      {mailed_at && <p>{t("Last e-mail: {0}", recently(mailed_at))}</p>}
      {!gets_mail && is_online === false && (
        <p>{t("The visitor sees a reply only after coming back.")}</p>
      )}
    </div>
  );
}
