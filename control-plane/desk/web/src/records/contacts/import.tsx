import { request, type Schemas } from "../../platform/api";
import { ImportDialog } from "../../platform/import/dialog";
import { t } from "../../platform/language";

/** Those of leads and do-not-call lists too. */
export const contactFieldNames = (): Record<Exclude<Schemas["ImportField"], "ignore">, string> => ({
  phone: t("Phone"),
  email: t("E-mail"),
  name: t("Name|person"),
  first_name: t("First name"),
  last_name: t("Last name"),
  company: t("Company"),
  calling_code: t("Country calling code"),
  area_code: t("Area code"),
  country: t("Country"),
  language: t("Language"),
  time_zone: t("Time zone"),
  tags: t("Tags"),
  vip: "VIP",
  minor: t("Minor"),
  consent: t("Consent to calls"),
  do_not_call: t("Refusal of calls"),
  custom: t("Other field"),
});

export const ContactImport = () => (
  <ImportDialog
    title={t("Import contacts")}
    hint={t("Each row needs a number or an e-mail address. A known number updates its contact.")}
    previewOperation="POST /v1/contact-import-previews"
    fieldNames={contactFieldNames()}
    required={[["phone", "email"]]}
    onImport={async (query, file) => {
      const result = await request("POST /v1/contact-imports", query, file);
      const { created, updated } = result;
      return {
        ...result,
        summary: t("{0} contacts were created and {1} updated.", created, updated),
      };
    }}
  />
);
