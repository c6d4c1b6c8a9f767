// One message or note.

import { useEffect, useState } from "preact/hooks";
import { Button, Icon, url } from "ui";
import { useAction } from "ui/query";
import { can, me, refreshRecord, request, type Schemas, useUserNames } from "../../platform/api";
import { openConfirmation } from "../../platform/form";
import { duration, initials, languageName, moment, nearMoment } from "../../platform/format";
import { language, locale, t } from "../../platform/language";
import { ServerText } from "../../platform/language/server";
import { Linked } from "../../platform/linked";
import { Failure } from "../../platform/page";
import { DeleteNoteButton } from "../calls/note";
import { useAuthorNames } from "./authors";
import { Contexts } from "./context";
import { Deliveries, hasMailProblem, MessageStatus, maySendAgain } from "./deliveries";
import { MailMessage } from "./mail";
import { splitAtMentions } from "./mentions";
import { type Conversation, customerName } from "./names";
import { withoutQuotations } from "./quotations";

type Message = Schemas["MessageView"];

const PREVIEW_LENGTH = 200;

function File({ file, href }: { file: Schemas["FileView"]; href: string }) {
  const size = Math.ceil(file.size / 1000).toLocaleString(locale, {
    style: "unit",
    unit: "kilobyte",
  });
  if (!file.is_stored)
    return (
      <span class="small secondary">
        <bdi>{file.name}</bdi>: {file.problem ? <ServerText text={file.problem} /> : t("Loading")}
      </span>
    );
  // Each download adds a row to the audit log, so the player learns the length only when it plays.
  if (file.media_type.startsWith("audio/"))
    return (
      <>
        {/* biome-ignore lint/a11y/useMediaCaption: there is no transcript */}
        <audio src={href} controls preload="none" aria-label={file.name} />
        {Boolean(file.duration_s) && (
          <span class="small muted num">{duration((file.duration_s ?? 0) * 1000)}</span>
        )}
      </>
    );
  return file.media_type.startsWith("image/") ? (
    <a href={href} download={file.name}>
      <img src={href} alt={file.name} loading="lazy" />
    </a>
  ) : (
    <a class="chip" href={href} download={file.name}>
      <Icon name="file" kind="small" />
      <bdi class="truncate">{file.name}</bdi> <span class="muted">{size}</span>
    </a>
  );
}

function Text({ message, isMail }: { message: Message; isMail: boolean }) {
  const nameOf = useUserNames();
  if (isMail && message.kind !== "note") return <MailMessage message={message} />;
  if (message.kind === "note" && message.author === "bot")
    return (
      <p class="lines" dir="auto">
        <ServerText text={message.text} />
      </p>
    );
  const text = [message.text, ...message.choices.map((choice) => `• ${choice}`)].join("\n");
  if (!message.text) return null;
  return (
    <p class="lines" dir="auto">
      {splitAtMentions(text, message.mentions.map(nameOf)).map((part, index) =>
        index % 2 ? (
          <span key={part + index} class="mention">
            {part}
          </span>
        ) : (
          <Linked key={part + index} text={part} />
        ),
      )}
    </p>
  );
}

function useAuthor({ kind, author, mail, is_survey }: Message, conversation: Conversation) {
  const nameOf = useAuthorNames();
  const isOwn = author === me.value?.user?.id;
  if (kind === "inbound") {
    const participant = mail?.from?.name || mail?.from?.address || t("Another participant");
    return {
      name:
        mail?.is_participant || conversation.is_forward ? participant : customerName(conversation),
      avatar: (
        <span class="avatar">
          <Icon name="user" />
        </span>
      ),
    };
  }
  if (author === "external")
    return {
      name: t("Provider's app"),
      avatar: (
        <span class="avatar">
          <Icon name="chat" />
        </span>
      ),
    };
  return {
    name: isOwn ? t("You") : is_survey ? t("Automatic") : nameOf(author),
    avatar: (
      <span class={`avatar ${isOwn ? "busy" : ""}`}>
        {/^(bot$|rule:)/.test(author) ? <Icon name="bolt" /> : initials(nameOf(author))}
      </span>
    ),
  };
}

/** What has happened to the text since it was written. */
function Revisions({ message }: { message: Message }) {
  const { is_deleted, edit, guessed_charset, withdrawal } = message;
  const nameOf = useUserNames();
  return (
    <>
      {withdrawal && (
        <p class="small secondary" title={moment(withdrawal.at)}>
          {t("{0} withdrew this reply.", nameOf(withdrawal.by))}{" "}
          {withdrawal.was_read && t("The visitor had read it.")}
        </p>
      )}
      {is_deleted && <i class="secondary">{t("This message was deleted.")}</i>}
      {edit?.first_text && (
        <div class="small muted">
          {t("First version")}
          <p class="lines" dir="auto">
            <del>{edit.first_text}</del>
          </p>
        </div>
      )}
      {guessed_charset && (
        <span class="small muted">
          {t("The character set was missing or wrong. It was read as {0}.", guessed_charset)}
        </span>
      )}
    </>
  );
}

function WithdrawButton({ message, conversation }: Pick<TurnProps, "message" | "conversation">) {
  const { id, kind, author, is_automatic } = message;
  const mayWithdraw = can("conversations") && (author === me.value?.user?.id || can("supervise"));
  if (conversation.medium !== "chat" || kind !== "outbound" || is_automatic || !mayWithdraw)
    return null;
  const withdraw = async () => {
    await request("POST /v1/messages/{id}/withdrawal", { id });
    refreshRecord({ kind: "conversation", id: conversation.id });
  };
  const label = t("Withdraw this reply");
  const text = t(
    "It disappears from the visitor's chat, and stays here as a note. The visitor may already have read it, or received it by e-mail.",
  );
  return (
    <Button
      kind="quiet square withdraw"
      icon="undo"
      label={label}
      onClick={() => openConfirmation(label, text, withdraw)}
    />
  );
}

interface TurnProps {
  message: Message;
  conversation: Conversation;
  /** The customer's language, while translation is on. */
  from?: string;
  /** It is translated without a request. */
  isRecent: boolean;
  /** It is one line until it is clicked. */
  startsFolded: boolean;
  onForward?: (messageId: string) => void;
}

export function Turn(props: TurnProps) {
  const { message, conversation, from, isRecent, startsFolded, onForward } = props;
  const { id, kind, status, problem, original } = message;
  const { name, avatar } = useAuthor(message, conversation);
  const [isFolded, setFolded] = useState(
    startsFolded && !problem && !hasMailProblem(message) && status !== "unknown",
  );
  const action = useAction();
  const [showsHtml, setShowsHtml] = useState(false);
  const isCustomer = kind === "inbound";
  const translation = from ? message.translations[language] : undefined;
  const canTranslate = from && kind !== "note" && message.text && !original && !translation;
  const refresh = () => refreshRecord({ kind: "conversation", id: conversation.id });
  const translate = () =>
    action.run(() =>
      request("POST /v1/messages/{id}/translations", { id }, { language, from }).then(refresh),
    );
  useEffect(() => void (canTranslate && isRecent && translate()), [from]);
  const other = original ?? (translation && { language, text: translation });
  const time = (
    <time class="small muted" title={moment(message.at)}>
      {nearMoment(message.at)}
    </time>
  );
  const author = (
    <b class="truncate">
      <bdi>{name}</bdi>
    </b>
  );
  if (isFolded)
    return (
      <li class={`message folded ${kind}`}>
        {avatar}
        <button type="button" class="row" aria-expanded="false" onClick={() => setFolded(false)}>
          {author}
          <span class="truncate secondary grow" dir="auto">
            {withoutQuotations(message.text).slice(0, PREVIEW_LENGTH)}
          </span>
          {message.attachments.length > 0 && <Icon name="clip" kind="small muted" />}
          {time}
        </button>
      </li>
    );
  return (
    <li class={`message ${kind}`}>
      {avatar}
      <div>
        <div class="row">
          {author}
          {kind === "note" && (
            <span class="row small warn toned">
              <Icon name="lock" kind="small" />
              {message.withdrawal ? t("Withdrawn reply") : t("Internal note")}
            </span>
          )}
          {isCustomer && message.is_automatic && <span class="tag">{t("Automatic")}</span>}
          {message.edit && (
            <span class="tag" title={moment(message.edit.at)}>
              {t("Edited")}
            </span>
          )}
          <span class="push small muted">
            <MessageStatus message={message} />
          </span>
          {time}
          <WithdrawButton message={message} conversation={conversation} />
          {kind === "note" && !message.withdrawal && <DeleteNoteButton note={message} isMessage />}
          {onForward && kind !== "note" && !message.is_deleted && (
            <Button
              kind="quiet square forward"
              icon="forward"
              label={t("Forward this message")}
              onClick={() => onForward(id)}
            />
          )}
        </div>
        <Contexts contexts={message.context} />
        {showsHtml ? (
          <iframe
            title={t("E-mail|medium")}
            src={url`/v1/messages/${id}/html`}
            sandbox="allow-popups allow-popups-to-escape-sandbox"
          />
        ) : (
          <div class="text">
            <Text message={message} isMail={conversation.medium === "email"} />
          </div>
        )}
        <Revisions message={message} />
        {other && (
          <div class="translation secondary">
            <span class="small muted">
              {original
                ? t("Written in {0}", languageName(original.language))
                : t("Machine translation")}
            </span>
            <p class="lines" dir="auto">
              {other.text}
            </p>
          </div>
        )}
        {hasMailProblem(message) && <Deliveries message={message} />}
        {problem && !hasMailProblem(message) && (
          <div class="small problem">
            {isCustomer && <b>{t("This message cannot be shown completely.")} </b>}
            <ServerText text={problem} />
          </div>
        )}
        <div class="row wrap files">
          {message.attachments.map((file, index) => (
            <File
              key={file.name + index}
              file={file}
              href={url`/v1/messages/${id}/attachments/${`${index}`}`}
            />
          ))}
          {message.call_id && <a href={url`/calls/${message.call_id}`}>{t("Show the call")}</a>}
          {message.has_html && (
            <Button onClick={() => setShowsHtml(!showsHtml)}>
              {showsHtml ? t("Show as text") : t("Show with formatting")}
            </Button>
          )}
          {canTranslate && !action.isBusy && (
            <Button icon="globe" onClick={translate}>
              {t("Translate")}
            </Button>
          )}
          {maySendAgain(message) && can("conversations") && (
            <Button
              icon="undo"
              onClick={() => action.run(() => request("POST /v1/messages/{id}/retry", { id }))}
            >
              {t("Send again")}
            </Button>
          )}
        </div>
        <Failure error={action.error} />
      </div>
    </li>
  );
}
