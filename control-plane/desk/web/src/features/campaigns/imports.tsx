import { request } from "../../platform/api";
import { count } from "../../platform/format";
import { ImportDialog } from "../../platform/import/dialog";
import { t } from "../../platform/language";
import { displayName } from "../../platform/names";
import { contactFieldNames } from "../../records/contacts/import";
import { findByName, NameInput, newId, storeName } from "../settings/editor/naming";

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

const LIST = "do_not_call_list";

export const ListImport = ({ name, ids }: { name?: string; ids: string[] }) => (
  <ImportDialog
    title={displayName(LIST, name) || t("Upload a list")}
    hint={t("Each row needs a number. The file replaces the list of this name.")}
    kind="list"
    previewOperation="POST /v1/do-not-call-list-previews"
    fieldNames={contactFieldNames()}
    required={[["phone"]]}
    onImport={async (query, file, { text }) => {
      const typed = text("name").trim() || displayName(LIST, name);
      const id = name ?? findByName(LIST, typed, ids) ?? newId(LIST, typed, ids);
      const result = await request("PUT /v1/do-not-call-lists/{id}", { ...query, id }, file);
      await storeName(LIST, id, typed);
      return {
        ...result,
        summary: t("Numbers on the list {0}: {1}.", typed, count(result.numbers)),
      };
    }}
  >
    {!name && <NameInput />}
  </ImportDialog>
);
