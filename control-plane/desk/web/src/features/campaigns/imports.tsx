import { request } from "../../platform/api";
import { NameField } from "../../platform/form";
import { count } from "../../platform/format";
import { ImportDialog } from "../../platform/import/dialog";
import { t } from "../../platform/language";
import { contactFieldNames } from "../../records/contacts/import";

export const LeadImport = ({ id }: { id: string }) => (
  <ImportDialog
    title={t("Import leads")}
    hint={t("Each row needs a number. Rows that cannot be called are left out.")}
    kind="leads"
    previewOperation="POST /v1/lead-import-previews"
    fieldNames={contactFieldNames()}
    required={[["phone"]]}
    onImport={async (query, file) => {
      const result = await request("POST /v1/campaigns/{id}/leads", { ...query, id }, file);
      const { added, known } = result;
      return { ...result, summary: t("{0} leads were added, and {1} were known.", added, known) };
    }}
  />
);

export const ListImport = ({ name }: { name?: string }) => (
  <ImportDialog
    title={name ?? t("Upload a list")}
    hint={t("Each row needs a number. The file replaces the list of this name.")}
    kind="list"
    previewOperation="POST /v1/do-not-call-list-previews"
    fieldNames={contactFieldNames()}
    required={[["phone"]]}
    onImport={async (query, file, { text }) => {
      const id = name ?? text("name");
      const result = await request("PUT /v1/do-not-call-lists/{id}", { ...query, id }, file);
      return { ...result, summary: t("Numbers on the list {0}: {1}.", id, count(result.numbers)) };
    }}
  >
    {!name && <NameField example="us-registry-202" />}
  </ImportDialog>
);
