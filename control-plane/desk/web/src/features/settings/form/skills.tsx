// Adds a skill to a form: one that exists, or a new one.
import { dialog } from "ui";
import { can } from "../../../platform/api";
import { FormDialog, type Values } from "../../../platform/form";
import { backendOf } from "../editor/backends";
import { convert, refreshLists } from "../editor/draft";
import { checkUnused, NameInput, newId, storeName } from "../editor/naming";
import { t } from "../language";
import { Options } from "./controls";
import { asTexts } from "./shape";
import { useOptions } from "./sources";

/** No name has a colon. */
const NEW_SKILL = "new:";

function NewSkillDialog({ onAdd }: { onAdd: (skill: string) => void }) {
  const create = async (entered: Values) => {
    const name = entered.text("name").trim();
    const backend = backendOf("centre", "settings");
    const { stored } = await backend.find("settings");
    const centre = await convert(stored?.text ?? "");
    const known = asTexts(centre.values.skills);
    checkUnused("skill", name, known);
    const skill = newId("skill", name, known);
    await storeName("skill", skill, name);
    const skills = [...known, skill];
    const { text } = await convert(centre.text, { ...centre.values, skills });
    await backend.put("settings", { text, version: stored?.version, dry_run: false });
    refreshLists();
    onAdd(skill);
  };
  return (
    <FormDialog title={t("New skill")} submit={t("Add")} onSubmit={create}>
      <NameInput />
    </FormDialog>
  );
}

export function AddSkill({ taken, onAdd }: { taken: string[]; onAdd: (skill: string) => void }) {
  const offered = Object.entries(useOptions("skill") ?? {}).filter(([it]) => !taken.includes(it));
  const choose = (select: HTMLSelectElement) => {
    const chosen = select.value;
    select.value = "";
    if (chosen === NEW_SKILL) dialog.set(<NewSkillDialog onAdd={onAdd} />);
    else if (chosen) onAdd(chosen);
  };
  return (
    <select
      class="input add"
      aria-label={t("Add a skill")}
      onChange={({ currentTarget }) => choose(currentTarget)}
    >
      <option value="">{t("Add a skill")}</option>
      <Options of={Object.fromEntries(offered)} />
      {can("admin") && <option value={NEW_SKILL}>{t("New skill")}…</option>}
    </select>
  );
}
