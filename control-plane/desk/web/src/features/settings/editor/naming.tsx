// Gives objects their names, and new ones their ids.
import { Button, dialog } from "ui";
import { Problem } from "ui/query";
import { refreshOperations, request } from "../../../platform/api";
import { Field, FormDialog, type Values } from "../../../platform/form";
import { freeId } from "../../../platform/ids";
import { displayName, displayNames, type NameKind } from "../../../platform/names";
import { t } from "../language";

export const NAME_CHARS_MAX = 100;

export const findByName = (kind: NameKind, name: string, ids: string[]) =>
  ids.find((id) => displayName(kind, id) === name);

/**
 * The id of a deleted object stays with its name, or reports would add the two up. A name that is
 * not in ASCII gets the `proposed` id of its preset, to which other presets may refer.
 */
export function newId(kind: NameKind, name: string, ids: string[], proposed = "") {
  const reserved = Object.entries(displayNames.value).flatMap(([key, own]) =>
    key.startsWith(`${kind}/`) && own !== name ? key.slice(kind.length + 1) : [],
  );
  // desk puts the tenant before the id of a menu.
  const isSame = (id: string, other: string) =>
    other === id || (kind === "menu" && other.endsWith(`-${id}`));
  const prefix = kind === "do_not_call_list" ? "list" : kind;
  return freeId((/[^ -~]/.test(name) && proposed) || name, prefix, (id) =>
    [...ids, ...reserved].some((other) => isSame(id, other)),
  );
}

export async function storeName(kind: NameKind, id: string, name: string) {
  if (name === displayName(kind, id)) return;
  await request("PUT /v1/names/{kind}/{id}", { kind, id }, { name });
  displayNames.set({ ...displayNames.value, [`${kind}/${id}`]: name });
  refreshOperations("GET /v1/names");
}

export function checkUnused(kind: NameKind, name: string, ids: string[]) {
  if (!name) throw new Problem(400, t("This is required."));
  if (findByName(kind, name, ids)) throw new Problem(400, t("Something else has this name."));
}

export const NameInput = ({ value, hint }: { value?: string; hint?: string }) => (
  <Field label={t("Name")} name="name" maxLength={NAME_CHARS_MAX} required {...{ value, hint }} />
);

/** `ids` are those of all objects of the kind. */
export function RenameButton({ kind, id, ids }: { kind: NameKind; id: string; ids: string[] }) {
  const current = displayName(kind, id);
  const title = t("Rename {0}", current);
  const rename = async ({ text }: Values) => {
    const name = text("name").trim();
    const others = ids.filter((other) => other !== id);
    checkUnused(kind, name, others);
    await storeName(kind, id, name);
  };
  const form = (
    <FormDialog title={title} submit={t("Save")} onSubmit={rename}>
      <NameInput value={current} hint={t("Files and the API keep using its ID, {0}.", id)} />
    </FormDialog>
  );
  return <Button onClick={() => dialog.set(form)}>{t("Rename")}</Button>;
}
