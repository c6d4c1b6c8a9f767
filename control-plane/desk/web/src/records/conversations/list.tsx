import { type Columns, Icon, Status, Table, url } from "ui";
import { useUserNames } from "../../platform/api";
import { recently } from "../../platform/format";
import { t } from "../../platform/language";
import { type Conversation, customerName, iconOf, mediumName, stateOfConversation } from "./names";

export function ConversationTable({ rows }: { rows: Conversation[] }) {
  const nameOf = useUserNames();
  const columns: Columns<Conversation> = {
    [t("Customer")]: (row) => (
      <a class="medium" href={url`/conversations/${row.id}`}>
        <bdi>{customerName(row)}</bdi>
      </a>
    ),
    [t("Channel")]: (row) => (
      <span class="row">
        <Icon name={iconOf(row.medium)} />
        {mediumName(row)}
      </span>
    ),
    [t("Subject")]: ({ subject, question }) => (
      <p class="truncate excerpt">
        <bdi>{subject || question}</bdi>
      </p>
    ),
    [t("Status")]: (row) => <Status {...stateOfConversation(row)} />,
    [t("Agent")]: ({ state, agent }) => (agent && state !== "waiting" ? nameOf(agent) : undefined),
    [`#${t("Last message")}`]: (row) => recently(row.updated_at),
  };
  return <Table label={t("Conversations")} rows={rows} columns={columns} />;
}
