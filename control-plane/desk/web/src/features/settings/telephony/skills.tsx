// The skills, with the agents who have them.
import { Card } from "ui";
import { useAction } from "ui/query";
import { MEMBER_SKILL, skillName } from "../../../platform/names";
import { Failure } from "../../../platform/page";
import { Editor } from "../editor/editor";
import { findByName, newId, RenameButton, storeName } from "../editor/naming";
import { type BodyProps, Sections } from "../editor/sections";
import { ChipsField } from "../form/controls";
import { asTexts, type Json, type Values } from "../form/shape";
import { useOptions } from "../form/sources";
import { t } from "../language";
import { namesOf, useAgents } from "./members";

/** Returns the skills apart from those of queues' members, which the queues' own form changes. */
function useSkills(values: Values) {
  const ofQueues = Object.keys(useOptions("queue") ?? {}).map((id) => MEMBER_SKILL + id);
  const all = asTexts(values.skills);
  return {
    shown: all.filter((id) => !ofQueues.includes(id)),
    hidden: all.filter((id) => ofQueues.includes(id)),
  };
}

function SkillsForm(props: BodyProps) {
  const { skills: shape, ...others } = props.fields;
  const { shown, hidden } = useSkills(props.values);
  const naming = useAction(() => {});
  // What is not among the ids is a name that was just typed.
  const change = (entries: Json) => {
    const ids = asTexts(entries).filter((entry) => shown.includes(entry));
    const named: [string, string][] = [];
    for (const name of asTexts(entries).filter((entry) => !shown.includes(entry))) {
      if (findByName("skill", name, ids)) continue;
      const id = newId("skill", name, [...ids, ...hidden]);
      ids.push(id);
      named.push([id, name]);
    }
    props.onChange("skills", [...ids, ...hidden]);
    naming.run(() => Promise.all(named.map(([id, name]) => storeName("skill", id, name))));
  };
  return (
    <Sections {...props} fields={others}>
      {shape?.type === "list" && (
        <ChipsField
          shape={shape}
          path={["skills"]}
          names={["centre", "skills"]}
          value={shown}
          nameOf={skillName}
          onChange={change}
        />
      )}
      <Failure error={naming.error} />
    </Sections>
  );
}

function Holders({ values }: { values: Values }) {
  const { agents = [] } = useAgents();
  const { shown } = useSkills(values);
  return (
    <Card title={t("Who has them")} tools={<a href="/settings">{t("Users")}</a>}>
      {shown.length === 0 && <p class="padded muted">{t("There are no skills yet.")}</p>}
      <ul class="results">
        {shown.map((id) => (
          <li key={id} class="row">
            <div class="grow">
              <b>{skillName(id)}</b>
              <p class="small secondary">
                {namesOf(agents.filter(({ rights }) => rights.skills[id])) || t("Nobody")}
              </p>
            </div>
            <RenameButton kind="skill" id={id} ids={shown} />
          </li>
        ))}
      </ul>
    </Card>
  );
}

export const Skills = () => (
  <Editor
    kind="centre"
    name="settings"
    title={t("Skills")}
    Body={SkillsForm}
    aside={({ values }) => <Holders values={values} />}
  />
);
