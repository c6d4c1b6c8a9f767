import { Card, type Columns, Empty, Status, url } from "ui";
import { SLOW } from "ui/query";
import { type Schemas, useUserNames } from "../../platform/api";
import { moment } from "../../platform/format";
import { ListTable, usePages } from "../../platform/list";
import { customerName, mediumName } from "../../records/conversations/names";
import { t } from "../settings/language";
import type { Selection } from "./tickets";

const toneOf = (score: number) => (score >= 4 ? "ok" : score === 3 ? "warn" : "danger");

export function Ratings({ selection }: { selection: Selection }) {
  const { from, to, queue, agent, channel, channel_name, label } = selection;
  const is_email = channel === "text" ? undefined : channel === "email";
  const filter = { from, to, queue, agent, channel: channel_name, is_email, label };
  const query = usePages("GET /v1/ratings", filter, 30 * SLOW);
  const nameOf = useUserNames();
  const columns: Columns<Schemas["RatingRow"]> = {
    [t("Customer")]: ({ conversation }) => (
      <a class="medium" href={url`/conversations/${conversation.id}`}>
        <bdi>{customerName(conversation)}</bdi>
      </a>
    ),
    [t("Rating")]: ({ score }) => score && <Status tone={toneOf(score)} word={`${score}/5`} />,
    [t("Comment")]: ({ comment }) =>
      comment ? <p class="long lines report-comment">{comment}</p> : undefined,
    [t("Channel")]: ({ conversation }) => mediumName(conversation),
    [t("Agent")]: ({ conversation }) => nameOf(conversation.agent) || undefined,
    [`#${t("Date and time")}`]: ({ rated_at }) => rated_at && moment(rated_at),
  };
  return (
    <Card title={t("Ratings")}>
      <ListTable
        query={query}
        label={t("Ratings")}
        id={({ conversation }) => conversation.id}
        columns={columns}
        empty={<Empty icon="chat" title={t("Nobody has rated a conversation in this period")} />}
      />
    </Card>
  );
}
