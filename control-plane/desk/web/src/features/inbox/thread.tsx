// A conversation's messages, who else is there, and the composer.
import { Icon } from "ui";
import { can, type Schemas, useUserNames } from "../../platform/api";
import { initials } from "../../platform/format";
import { t } from "../../platform/language";
import { useViewing } from "../../records/conversations/live";
import { MessageLog } from "../../records/conversations/log";
import { type Conversation, customerName } from "../../records/conversations/names";
import type { Changer } from "./changes";
import { Composer } from "./composer";
import { ForwardNotice, useForward } from "./forward";

const AVATARS_MAX = 3;

interface OthersProps {
  conversation: Conversation;
  others: ReturnType<typeof useViewing>["others"];
}

/** Who else is viewing or typing. */
function Others({ conversation, others }: OthersProps) {
  const nameOf = useUserNames();
  const describe = ({ who, activity }: OthersProps["others"][number]) => {
    if (who === "visitor") return t("{0} is typing", customerName(conversation));
    if (activity === "viewing") return t("{0} is viewing this", nameOf(who));
    return activity === "note"
      ? t("{0} is typing a note", nameOf(who))
      : t("{0} is typing a reply", nameOf(who));
  };
  const shown = others.filter(({ who, activity }) => who !== "visitor" || activity !== "viewing");
  return (
    <p class="presence row small muted" role="status">
      {shown.slice(0, AVATARS_MAX).map(({ who }) => (
        <span key={who} class="avatar tiny" aria-hidden="true">
          {who === "visitor" ? <Icon name="user" kind="small" /> : initials(nameOf(who))}
        </span>
      ))}
      <span class="truncate">{shown.map(describe).join(" · ")}</span>
      {shown.some(({ activity }) => activity !== "viewing") && (
        <span class="typing">
          <i />
          <i />
          <i />
        </span>
      )}
    </p>
  );
}

interface ThreadProps {
  transcript: Schemas["Transcript"];
  changer: Changer;
  /** The customer's language, while translation is on. */
  language?: string;
  empathy?: string | null;
}

export function Thread({ transcript, changer, language, empathy }: ThreadProps) {
  const { conversation } = transcript;
  const mayWrite = can("conversations");
  const { others, typed } = useViewing(mayWrite ? conversation : undefined);
  const forward = useForward(transcript);
  return (
    <>
      {conversation.is_forward && <ForwardNotice conversation={conversation} />}
      <MessageLog transcript={transcript} from={language} onForward={forward} />
      <Others conversation={conversation} others={others} />
      {mayWrite && (
        <Composer
          transcript={transcript}
          changer={changer}
          to={language}
          empathy={empathy}
          onTyping={typed}
        />
      )}
    </>
  );
}
