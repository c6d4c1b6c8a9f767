// Replies and notes. Each has a draft of its own, so a note can never be sent as a reply.
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { Button, dialog, Icon, useNow } from "ui";
import { type Problem, useAction } from "ui/query";
import { me, type Schemas, useUserNames } from "../../platform/api";
import { languageName, moment } from "../../platform/format";
import { language, t } from "../../platform/language";
import { isTooLong, LengthNotice } from "../../platform/length";
import { Failure } from "../../platform/page";
import { type Draft, draftOf, editDraft, useDraft } from "../../records/conversations/drafts";
import { Markdown, RecipientFields } from "../../records/conversations/mail";
import { findMentions } from "../../records/conversations/mentions";
import {
  customerName,
  isCall,
  isSms,
  ownerOf,
  smsSegments,
} from "../../records/conversations/names";
import { type Actions, useActionsSummary } from "../../records/conversations/summary";
import { NumberLink } from "../../records/tickets/number-link";
import { canOwn, useTargets } from "../../records/tickets/targets";
import { SummaryButton, UpsetHint } from "../knowledge/assist";
import { type Change, type Changer, isMine, mayHandle, refreshConversation } from "./changes";
import { Editor } from "./editor";
import { focusEditor, offerEditor } from "./focus";
import { effectOfSending, isMacro, setMacro, useMacro } from "./macros";
import { chooseMode, type Mode, useMode } from "./mode";
import { leaveAfter } from "./next";
import { InsertDialog, TemplateDialog } from "./replies";
import { sendNote, sendReply, upload } from "./sending";
import { AttachButton, MarkdownButtons, SendButtons } from "./toolbar";
import { isInboxPath } from "./views";

type Transcript = Schemas["Transcript"];

const hasContent = (draft: Draft, mode: Mode) =>
  Boolean(draft[mode].trim()) ||
  (mode === "note" ? draft.note_attachments : draft.attachments).length > 0;

interface ModesProps {
  mode: Mode;
  draft: Draft;
  status: string | false;
  /** The name of the first tab, if there can be a reply. */
  reply: string | false;
  recipient: string;
  onChoose: (mode: Mode) => void;
}

function Modes({ mode, draft, status, reply, recipient, onChoose }: ModesProps) {
  const tab = (own: Mode, title: string) => (
    <button
      type="button"
      name={own}
      class={own !== mode && hasContent(draft, own) ? "filled" : ""}
      aria-pressed={own === mode}
      onClick={() => onChoose(own)}
    >
      {own === "note" && <Icon name="lock" kind="small" />}
      {title}
    </button>
  );
  return (
    <div class="row modes">
      {reply && tab("reply", reply)}
      {tab("note", t("Internal note"))}
      <span class="push small muted truncate">{status}</span>
      <span class={`small truncate audience ${mode === "note" ? "warn toned" : "muted"}`}>
        {mode === "note" ? t("Only your team") : t("To {0}", recipient)}
      </span>
    </div>
  );
}

function Hints({ transcript, text, to }: { transcript: Transcript; text: string; to?: string }) {
  const { conversation, reply_until } = transcript;
  const hints = [
    reply_until !== null &&
      (reply_until < Date.now()
        ? t("The reply window has closed.")
        : t("The reply window closes {0}.", moment(reply_until))),
    to && t("It is sent in {0}.", languageName(to)),
    isSms(conversation.medium) && text && !to && t("SMS segments: {0}", smsSegments(text)),
  ];
  return hints.filter(Boolean).map((hint) => (
    <span key={hint} class="small muted num">
      {hint}
    </span>
  ));
}

/** The address is missing if it was withheld, or if this agent may not see it. */
function CallBackNotice({ transcript, changer }: Pick<ComposerProps, "transcript" | "changer">) {
  const { conversation } = transcript;
  const { address, state, waiting_since } = conversation;
  const due = address ? t("Call the customer back:") : t("There is no number to call back.");
  // Only the owner's call counts as the reply, so calling takes it as replying does.
  const take = () => changer.apply(conversation, { agent: me.value?.user?.id });
  return (
    <div class={`callout ${waiting_since ? "busy" : "idle"}`}>
      <p>{waiting_since ? due : t("No call-back is due.")}</p>
      {address && <NumberLink number={address} onCall={state === "waiting" ? take : undefined} />}
    </div>
  );
}

function MacroNotice({ actions, onRemove }: { actions: Actions; onRemove: () => void }) {
  const summary = useActionsSummary()(actions);
  const remove = () => {
    onRemove();
    offerEditor();
  };
  return (
    <div class="callout busy macro" role="status">
      <Icon name="bolt" />
      <p class="grow">{t("When you send: {0}", summary)}</p>
      <Button kind="quiet square" icon="close" label={t("Remove the actions")} onClick={remove} />
    </div>
  );
}

const MentionNotice = ({ name, onMove }: { name: string; onMove: () => void }) => (
  <div class="callout warn" role="alert">
    <p class="grow">{t("This mentions {0}, but would go to the customer.", name)}</p>
    <Button icon="lock" onClick={onMove}>
      {t("Make it a note")}
    </Button>
  </div>
);

function SendFailure({ error }: { error?: Problem }) {
  // The notice about the owner explains this one.
  if (error?.reason === "ASSIGNED") return null;
  if (error?.reason !== "NEW_MESSAGE") return <Failure error={error} />;
  return (
    <div class="callout warn" role="alert">
      <Icon name="alert" />
      <p>
        {t(
          "Not sent, because a new message has just arrived. Read it, and then send your text again.",
        )}
      </p>
    </div>
  );
}

interface ComposerProps {
  transcript: Transcript;
  changer: Changer;
  /** The customer's language, while translation is on. */
  to?: string;
  /** What to say to an upset customer. */
  empathy?: string | null;
  onTyping: (mode: Mode) => void;
}

/** Give it the conversation as its key. */
export function Composer({ transcript, changer, to, empathy, onTyping }: ComposerProps) {
  const { conversation, reply_until, templates, mail } = transcript;
  const { id } = conversation;
  const { draft, isSaved, error: saveError } = useDraft(id);
  const nameOf = useUserNames();
  const colleagues = useTargets().colleagues.filter(
    (other) => canOwn(other) && other.id !== me.value?.user?.id,
  );
  const action = useAction(() => {});
  const owner = isMine(conversation) ? null : ownerOf(conversation);
  const prefersNote = !hasContent(draft, "reply") && (hasContent(draft, "note") || Boolean(owner));
  const isTaking = Boolean(changer.pending?.agent);
  const { mode: wantedMode, isChosen } = useMode(id, prefersNote, isTaking);
  const canReply = !isCall(conversation.medium);
  const mode = canReply ? wantedMode : "note";
  const [wantsPreview, setPreview] = useState(false);
  const now = useNow();
  const isNote = mode === "note";
  const isMail = conversation.medium === "email";
  const isFormatted = !isNote && mail?.is_markdown;
  const showsPreview = isFormatted && wantsPreview;
  const half = isNote ? "note_attachments" : "attachments";
  const isTooLate = !isNote && reply_until !== null && reply_until < now;
  const disabled =
    !hasContent(draft, mode) ||
    isTooLate ||
    isTooLong(draft[mode]) ||
    !(isNote || mayHandle(conversation)) ||
    Boolean(action.isBusy);
  const stored = useMacro(id);
  const macro = !isNote && hasContent(draft, "reply") ? stored : undefined;
  const mentioned = isNote ? undefined : findMentions(draft.reply, colleagues)[0];
  const root = useRef<HTMLDivElement>(null);
  const wasShown = useRef(false);
  useLayoutEffect(() => {
    // On a case's page, the focus would scroll past the case.
    if ((isChosen && wasShown.current) || isInboxPath(location.pathname)) offerEditor();
    wasShown.current = true;
  }, [mode, showsPreview]);

  /** By the end of a request, the agent may be typing in another field or conversation. */
  const refocus = () => {
    if (root.current?.isConnected && !document.activeElement?.matches("input, textarea"))
      focusEditor();
  };
  const choose = (next: Mode) => {
    chooseMode(id, next);
    // Keys that are typed on the tab would be shortcuts.
    if (next === mode) offerEditor();
  };
  const moveToNote = () => {
    const { note, reply, note_attachments, attachments } = draftOf(id);
    editDraft(id, {
      note: [note.trim(), reply].filter(Boolean).join("\n"),
      note_attachments: [...note_attachments, ...attachments],
      reply: "",
      attachments: [],
    });
    choose("note");
  };
  const write = (text: string, actions?: Actions) => {
    if (!isNote && isMacro(actions)) setMacro(id, actions);
    // The macro's text is gone, even if another tab has sent it.
    else if (!isNote && stored && !(text.trim() && draft.reply.trim())) setMacro(id);
    editDraft(id, { [mode]: text });
    if (text) onTyping(mode);
  };
  const insert = (more: string, actions?: Actions) => {
    write([draftOf(id)[mode].trim(), more].filter(Boolean).join("\n"), actions);
    setTimeout(refocus);
  };
  const attach = (files: File[]) => {
    chooseMode(id, mode);
    action.run(() => upload(id, half, files));
  };
  const send = async (change?: Change) => {
    chooseMode(id, mode);
    // The clicked button becomes disabled, and the next keys would be shortcuts.
    if (isNote) focusEditor();
    const effect = isNote ? {} : effectOfSending(isMail, macro, change);
    const sent = isNote
      ? sendNote(id, colleagues)
      : sendReply(transcript, to, effect).then(() => setMacro(id));
    const done = sent.finally(() => refreshConversation(id));
    const isResolving = (effect.actions ?? effect.change)?.status === "resolved";
    if (isResolving) return leaveAfter(done, conversation);
    await done;
    setPreview(false);
    refocus();
  };
  const submit = (change?: Change) => disabled || action.run(() => send(change));
  const isEmpathyUsed = [draft.reply, ...transcript.messages.map(({ text }) => text)].some(
    (text) => empathy && text.includes(empathy),
  );
  const wanted = to ? language : (conversation.language ?? language);
  return (
    <div ref={root} class={`composer ${mode} ${isMail ? "letter" : ""}`}>
      {!canReply && <CallBackNotice transcript={transcript} changer={changer} />}
      {conversation.sentiment === "negative" && conversation.state !== "closed" && (
        // A translated reply is written in the agent's language.
        <UpsetHint
          phrase={isEmpathyUsed ? undefined : empathy}
          onUse={isNote || to ? undefined : insert}
        />
      )}
      <Modes
        mode={mode}
        reply={canReply && (conversation.is_forward ? t("Reply to the third party") : t("Reply"))}
        recipient={customerName(conversation)}
        draft={draft}
        status={
          saveError
            ? t("Draft kept in this tab only")
            : isSaved && hasContent(draft, mode) && t("Draft saved")
        }
        onChoose={choose}
      />
      {!isNote && mail && (
        <RecipientFields
          mail={mail}
          value={draft.recipients}
          onChange={(recipients) => editDraft(id, { recipients })}
        />
      )}
      {showsPreview ? (
        // biome-ignore lint/a11y/noNoninteractiveTabindex: it scrolls
        <div class="preview" tabIndex={0}>
          <Markdown text={draft.reply} />
        </div>
      ) : (
        <Editor
          // Undo must not bring the note's text into the reply.
          key={mode}
          conversation={conversation}
          label={isNote ? t("Internal note") : t("Reply")}
          placeholder={
            isNote
              ? t("Only your team sees this. Type @ to mention a colleague.")
              : t("Write a reply. Type / for a saved one.")
          }
          text={draft[mode]}
          names={isNote ? colleagues.map(({ name }) => name) : []}
          language={wanted}
          sendsByEnter={!isMail}
          onInput={(text, actions) => {
            // The first key fixes the mode, so a draft that arrives late cannot change it.
            chooseMode(id, mode);
            write(text, actions);
          }}
          onFiles={attach}
          onSubmit={() => mentioned || submit()}
        />
      )}
      <div class="row wrap files">
        {!isNote && mail?.signature && (
          <p class="small muted lines signature grow" dir="auto" title={t("Your signature")}>
            {mail.signature}
          </p>
        )}
        {draft[half].map((file) => (
          <button
            key={file.id}
            type="button"
            class="chip"
            aria-label={t("Remove {0}", file.name)}
            onClick={() => editDraft(id, { [half]: draft[half].filter((other) => other !== file) })}
          >
            <Icon name="file" kind="small" />
            <bdi class="truncate">{file.name}</bdi>
            <Icon name="close" kind="small" />
          </button>
        ))}
        {!isNote && <Hints transcript={transcript} text={draft.reply} to={to} />}
      </div>
      {macro && <MacroNotice actions={macro} onRemove={() => setMacro(id)} />}
      {mentioned && <MentionNotice name={nameOf(mentioned)} onMove={moveToNote} />}
      <LengthNotice text={draft[mode]} />
      <SendFailure error={action.error} />
      {!isNote && owner && (
        <div class="callout busy" role="status">
          <p class="grow">
            {mayHandle(conversation)
              ? t("{0} owns this conversation.", nameOf(owner))
              : t("{0} owns this conversation. Take it over to reply.", nameOf(owner))}
          </p>
          <Button disabled={changer.isBusy} onClick={() => changer.take(conversation)}>
            {t("Take over")}
          </Button>
        </div>
      )}
      <div class="row wrap toolbar">
        {isFormatted && (
          <>
            {!showsPreview && <MarkdownButtons />}
            <Button
              kind={showsPreview ? "pressed" : "quiet"}
              onClick={() => setPreview(!showsPreview)}
            >
              {t("Preview")}
            </Button>
            <span class="divider" />
          </>
        )}
        <AttachButton onFiles={attach} />
        <Button
          kind="quiet square"
          icon="book"
          label={t("Saved replies and articles")}
          onClick={() =>
            dialog.set(
              <InsertDialog conversation={conversation} wanted={wanted} onInsert={insert} />,
            )
          }
        />
        {isNote && <SummaryButton id={id} onDraft={insert} />}
        {!isNote && templates.length > 0 && (
          <Button
            kind={isTooLate ? "primary" : "quiet"}
            onClick={() => dialog.set(<TemplateDialog id={id} templates={templates} />)}
          >
            {t("Template")}
          </Button>
        )}
        {isNote ? (
          <Button kind="save-note push" icon="lock" disabled={disabled} onClick={() => submit()}>
            {t("Save note")}
          </Button>
        ) : (
          <SendButtons isMail={isMail} disabled={disabled} onSend={submit} />
        )}
      </div>
    </div>
  );
}
