// The editor of a queue, whose members are ticked. desk turns them into a skill and a step.
import { createContext } from "preact";
import { useContext, useState } from "preact/hooks";
import { Callout, Card } from "ui";
import { ONCE } from "ui/query";
import { request, type Schemas, useQuery } from "../../../platform/api";
import { MEMBER_SKILL } from "../../../platform/names";
import { Editor, type EditorProps } from "../editor/editor";
import { type BodyProps, Sections } from "../editor/sections";
import { Folded, Grid } from "../form/field";
import { asList, asValues, type Values } from "../form/shape";
import { t } from "../language";

type User = Schemas["User"];
type Levels = [string, unknown][];

/** Of more agents, the list can be searched. */
const UNSEARCHED_MAX = 12;

export function useAgents() {
  const { data, refresh } = useQuery("GET /v1/users", {}, ONCE);
  const all = data?.items.filter(({ rights }) => rights.roles.includes("agent"));
  return { all, agents: all?.filter(({ rights }) => !rights.is_disabled), refresh };
}

export const namesOf = (agents: User[]) =>
  agents.map(({ name, email }) => name || email).join(", ");

const groupsOf = (queue: Values): Levels[] =>
  asList(queue.steps).map((step) => Object.entries(asValues(asValues(step).skills)));

const fits = ({ rights }: User, levels: Levels) =>
  levels.every(([skill, level]) => (rights.skills[skill] ?? 0) >= Math.max(1, Number(level)));

export const canAnswer = (agent: User, queue: Values) =>
  groupsOf(queue).length === 0 || groupsOf(queue).some((levels) => fits(agent, levels));

const asksOnlyFor = (skill: string, levels: Levels) => levels.every(([own]) => own === skill);

/** It has every agent, or only its members. */
const isPlain = (queue: Values, skill: string) =>
  groupsOf(queue).length <= 1 && groupsOf(queue).every((levels) => asksOnlyFor(skill, levels));

interface Selection {
  skill: string;
  membersOf: (queue: Values) => string[];
  choose: (members: string[]) => void;
}

const SelectionContext = createContext<Selection | undefined>(undefined);

function Members({ values, selection }: { values: Values; selection: Selection }) {
  const { agents = [] } = useAgents();
  const [words, setWords] = useState("");
  const members = selection.membersOf(values);
  const toggle = (id: string) =>
    selection.choose(members.includes(id) ? members.filter((it) => it !== id) : [...members, id]);
  const found = agents.filter(({ name, email }) =>
    `${name} ${email}`.toLocaleLowerCase().includes(words.trim().toLocaleLowerCase()),
  );
  return (
    <fieldset class="group" name="members">
      <legend>{t("Members")}</legend>
      <p class="small muted">
        {isPlain(values, selection.skill)
          ? t("Tick the agents who answer this queue. Without a tick, every agent does.")
          : t("The agents whom you tick answer besides the groups below.")}
      </p>
      {agents.length > UNSEARCHED_MAX && (
        <input
          class="input"
          type="search"
          aria-label={t("Search")}
          placeholder={t("Search")}
          value={words}
          onInput={({ currentTarget }) => setWords(currentTarget.value)}
          onKeyDown={(event) => event.key === "Enter" && event.preventDefault()}
        />
      )}
      <div class="members">
        {found.map(({ id, name, email }) => (
          <label key={id} class="row check" title={email}>
            <input
              type="checkbox"
              value={id}
              checked={members.includes(id)}
              onChange={() => toggle(id)}
            />
            <bdi class="truncate">{name}</bdi>
          </label>
        ))}
      </div>
    </fieldset>
  );
}

function QueueForm(props: BodyProps) {
  const { fields, values, onChange } = props;
  const { steps: _, ...others } = fields;
  const selection = useContext(SelectionContext);
  if (!selection) return null;
  return (
    <Sections {...props} fields={others}>
      <Members {...{ values, selection }} />
      <Folded
        title={t("Groups by skill")}
        paths={[["steps"]]}
        isOpen={!isPlain(values, selection.skill)}
      >
        <Grid {...{ fields, values, onChange }} only={["steps"]} path={[]} names={["queue"]} />
      </Folded>
    </Sections>
  );
}

function Answering({ agents }: { agents: User[] }) {
  return (
    <Card title={t("Who can answer")} tools={<a href="/settings">{t("Users")}</a>}>
      {agents.length > 0 ? (
        <p class="padded">{namesOf(agents)}</p>
      ) : (
        <Callout tone="warn">
          {t("Nobody can answer. Give an agent the skills, or ask for fewer.")}
        </Callout>
      )}
    </Card>
  );
}

export function QueueEditor(props: EditorProps) {
  const { all = [], agents, refresh } = useAgents();
  const [ticked, choose] = useState<string[]>();
  const skill = MEMBER_SKILL + props.name;
  const membersOf = (queue: Values) => {
    const isAsked = groupsOf(queue).some((levels) => levels.some(([own]) => own === skill));
    return ticked ?? all.flatMap(({ id, rights }) => (isAsked && rights.skills[skill] ? id : []));
  };
  const answers = (agent: User, queue: Values) => {
    if (!ticked) return canAnswer(agent, queue);
    if (ticked.includes(agent.id)) return true;
    if (isPlain(queue, skill)) return ticked.length === 0;
    return groupsOf(queue).some(
      (levels) => levels.every(([own]) => own !== skill) && fits(agent, levels),
    );
  };
  const save = async (id: string) => {
    if (!ticked) return;
    await request("PUT /v1/queues/{id}/members", { id }, { members: ticked });
    await refresh();
    choose(undefined);
  };
  return (
    <SelectionContext value={{ skill, membersOf, choose }}>
      <Editor
        {...props}
        Body={QueueForm}
        extra={{ isEdited: Boolean(ticked), save, discard: () => choose(undefined) }}
        aside={({ values }) =>
          agents && <Answering agents={agents.filter((agent) => answers(agent, values))} />
        }
      />
    </SelectionContext>
  );
}
