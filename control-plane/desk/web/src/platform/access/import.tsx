import { loadMe, request, type Schemas } from "../api";
import { ImportDialog } from "../import/dialog";
import { t } from "../language";

const fieldNames = (): Record<Exclude<Schemas["UserField"], "ignore">, string> => ({
  email: t("E-mail"),
  name: t("Name|person"),
  first_name: t("First name"),
  last_name: t("Last name"),
  roles: t("Roles"),
  skills: t("Skills"),
  dial: t("May call numbers that begin with"),
  outsourced: t("Outsourced"),
  active: t("Enabled"),
  disabled: t("Disabled"),
});

export const UserImport = () => (
  <ImportDialog
    title={t("Import users")}
    hint={t("Each row needs a name and an e-mail address. Write skills like billing:80; lang.de.")}
    previewOperation="POST /v1/user-import-previews"
    fieldNames={fieldNames()}
    required={[["email"]]}
    onImport={async (query, file) => {
      const result = await request("POST /v1/user-imports", query, file);
      // The file may have changed the importer's own roles, or disabled this account.
      loadMe().catch(() => {});
      const { created, updated } = result;
      const sentences = [
        t("{0} users were created and {1} updated.", created, updated),
        created ? t("Send each new user a login link, unless you use single sign-on.") : "",
      ];
      return { ...result, summary: sentences.join(" ") };
    }}
  />
);
