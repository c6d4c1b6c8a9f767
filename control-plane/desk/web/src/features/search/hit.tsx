import { Icon, type IconName, url } from "ui";
import type { Schemas } from "../../platform/api";
import { moment, recently } from "../../platform/format";
import { t } from "../../platform/language";
import { queueName } from "../../platform/names";
import { foundWords } from "../../records/calls/search";
import { iconOf, mediumName } from "../../records/conversations/names";

export type Hit = Schemas["SearchHit"];

const PARTS: Record<Schemas["SearchPart"], string> = {
  subject: t("Subject"),
  message: "",
  note: t("Note"),
  file: t("File"),
  transcript: t("Transcript"),
  field: t("Field"),
  name: t("Name|person"),
  company: t("Company"),
  tag: t("Tags"),
  email: t("E-mail"),
  phone: t("Phone"),
};

export const addressOf = ({ kind, id }: Hit) => url`/${kind}s/${id}`;

function describe({ kind, conversation }: Hit): [IconName, string] {
  if (conversation) return [iconOf(conversation.medium), mediumName(conversation)];
  if (kind === "case") return ["case", t("Case")];
  return kind === "call" ? ["phone", t("Call")] : ["user", t("Contact")];
}

function Excerpt({ part, pieces }: Schemas["SearchExcerpt"]) {
  return (
    <p class="row tight">
      {PARTS[part] && <span class="chip">{PARTS[part]}</span>}
      <span class="clamp grow" dir="auto">
        {pieces.map(({ text, is_match }) => (is_match ? <mark key={text}>{text}</mark> : text))}
      </span>
    </p>
  );
}

function markWords({ id, excerpt }: Hit) {
  const matches = excerpt?.pieces.filter((piece) => piece.is_match) ?? [];
  foundWords.set({ id, words: matches.map(({ text }) => text) });
}

export function HitRow({ hit }: { hit: Hit }) {
  const [icon, kind] = describe(hit);
  const record = hit.conversation ?? hit.case;
  const name = hit.conversation?.name || hit.name;
  return (
    <a class="hit" href={addressOf(hit)} onClick={() => markWords(hit)}>
      <span class="avatar tile">
        <Icon name={icon} />
      </span>
      <div class="grow">
        <p class="row tight">
          <span class="truncate grow">
            <bdi class="medium">
              {name || (hit.conversation ? t("Visitor") : t("Anonymous customer"))}
            </bdi>
            {record?.subject && " · "}
            {record?.subject && <bdi>{record.subject}</bdi>}
          </span>
          <time class="small muted" title={moment(hit.at)}>
            {recently(hit.at)}
          </time>
        </p>
        {hit.excerpt && <Excerpt {...hit.excerpt} />}
        <p class="small muted truncate">
          {[kind, record?.number && `#${record.number}`, queueName(hit.conversation?.queue)]
            .filter(Boolean)
            .join(" · ")}
        </p>
      </div>
    </a>
  );
}
