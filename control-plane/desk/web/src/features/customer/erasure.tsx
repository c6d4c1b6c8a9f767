// The confirmation of an erasure, with a decision on each other contact that has the person's address.
import { ONCE } from "ui/query";
import { navigate } from "ui/router";
import { request, type Schemas, useQuery } from "../../platform/api";
import { FormDialog, type Values } from "../../platform/form";
import { contactName } from "../../platform/format";
import { t } from "../../platform/language";
import { Failure } from "../../platform/page";

function Decision({ shared: { contact, emails } }: { shared: Schemas["SharedAddress"] }) {
  const { id, legal_hold, profile } = contact;
  return (
    <fieldset class="row wrap">
      <legend>
        <bdi>{contactName(contact)}</bdi>{" "}
        <span class="secondary">{[...emails, ...profile.phones].join(", ")}</span>
      </legend>
      <label class="row check">
        <input type="radio" name={id} value="erase" disabled={legal_hold} required />
        {legal_hold ? t("This contact has a legal hold.") : t("The same person: erase too")}
      </label>
      <label class="row check">
        <input type="radio" name={id} value="keep" required />
        {t("Keep this contact")}
      </label>
    </fieldset>
  );
}

export function ErasureDialog({ contact }: { contact: Schemas["ContactView"] }) {
  const { id } = contact;
  const { data, error } = useQuery("GET /v1/contacts/{id}/shared-addresses", { id }, ONCE);
  const others = data?.items ?? [];
  const erase = async ({ text }: Values) => {
    const ids = others.map((other) => other.contact.id).filter((id) => text(id) === "erase");
    await request("POST /v1/contacts/{id}/erasure", { id, also: ids.join(",") || undefined });
    navigate("/privacy");
  };
  return (
    <FormDialog
      title={t("Erase")}
      submit={t("Erase")}
      isDangerous
      isBlocked={!data}
      onSubmit={erase}
    >
      <p>
        {t(
          "This deletes the data, messages, cases, notes and recordings of {0}, and cannot be undone.",
          contactName(contact),
        )}
      </p>
      <p class="secondary">
        <bdi>
          {[contact.pseudonym, ...contact.profile.phones, ...contact.profile.emails].join(", ")}
        </bdi>
      </p>
      <p>{t("Your mailboxes, other systems and backups keep their own copies.")}</p>
      {others.length > 0 && (
        <p>{t("These contacts have the same e-mail address. Decide on each.")}</p>
      )}
      {others.map((shared) => (
        <Decision key={shared.contact.id} shared={shared} />
      ))}
      <Failure error={error} />
    </FormDialog>
  );
}
