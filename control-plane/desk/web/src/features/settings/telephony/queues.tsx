// The list of queues, with the agents who can answer.
import { Status } from "ui";
import { displayName } from "../../../platform/names";
import { Collection } from "../collection";
import { asText } from "../form/shape";
import { t } from "../language";
import { useTelephonyList } from "./list";
import { canAnswer, namesOf, QueueEditor, useAgents } from "./members";

export function Queues() {
  const list = useTelephonyList();
  const { agents } = useAgents();
  const calendar = list.query.data?.objects.find(({ kind }) => kind === "calendar")?.name;
  return (
    <Collection
      {...list}
      title={t("Queues")}
      kinds={["queue"]}
      icon="people"
      empty={[
        t("There are no queues"),
        t("Calls and messages wait in a queue until an agent is free."),
      ]}
      columns={{
        [t("Who can answer")]: ({ values }) => {
          const found = agents?.filter((agent) => canAnswer(agent, values));
          return found && (namesOf(found) || <Status tone="warn" word={t("Nobody")} />);
        },
        [t("Opening hours")]: ({ values }) =>
          displayName("calendar", asText(values.calendar)) || t("Always open"),
        ...list.setColumn,
      }}
      starters={
        (list.query.data || list.query.error) && [
          {
            id: "queue",
            kind: "queue",
            name: "",
            title: t("New queue"),
            initial: { calendar, steps: [{ any_language: true }] },
          },
        ]
      }
      Editor={QueueEditor}
    />
  );
}
