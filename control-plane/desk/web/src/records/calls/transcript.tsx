// A call's transcript: its rows, its state, its alerts and its translation.
import { useEffect, useRef } from "preact/hooks";
import { Badge, Button, Callout, dialog, Icon, useNow } from "ui";
import { refreshRecord, request, type Schemas, useQuery, useSettings } from "../../platform/api";
import { shows } from "../../platform/changes";
import { Choice, FormDialog } from "../../platform/form";
import { duration, initials, languageName } from "../../platform/format";
import { LANGUAGE_CODES, language, t } from "../../platform/language";
import { useFallbackInterval } from "../../platform/polling";

export type Transcript = Schemas["CallTranscript"];
type Utterance = Schemas["UtteranceView"];

/** As long as digits are masked after a trigger. */
const ALERT_MS = 30_000;

shows("GET /v1/calls/{id}/transcript", "call", "transcript");

/** `isReady` tells that desk knows the call. */
export function useTranscript(id: string | undefined, isReady: boolean) {
  const query = useQuery(
    "GET /v1/calls/{id}/transcript",
    id && isReady ? { id } : null,
    useFallbackInterval(id),
  );
  // An outsourced agent may read it only after the answer, of which desk learns a moment later.
  useEffect(() => {
    const timer = query.error?.status === 403 && setTimeout(query.refresh, ALERT_MS / 10);
    return () => void (timer && clearTimeout(timer));
  }, [query.error]);
  return query.data;
}

export function TranscriptBadge({ transcript }: { transcript?: Transcript }) {
  const states = {
    live: <Badge tone="busy" word={t("Live transcript")} />,
    pending: <Badge tone="idle" word={t("Transcript pending")} />,
    complete: null,
    none: null,
  };
  return transcript ? states[transcript.state] : null;
}

export function TriggerAlert({ transcript }: { transcript?: Transcript }) {
  const now = useNow();
  const trigger = transcript?.utterances.findLast(
    ({ trigger, ended_at }) => trigger && now < ended_at + ALERT_MS,
  )?.trigger;
  return trigger ? (
    <Callout tone="danger" icon="shield">
      {t("“{0}” was said. What follows is masked. Pause the recording for card data.", trigger)}
    </Callout>
  ) : null;
}

function Words({ utterance }: { utterance: Utterance }) {
  const { text, status, translation } = utterance;
  if (status === "missing") return <p class="interim">{t("This was not transcribed.")}</p>;
  return (
    <>
      <p dir="auto" class={status === "interim" ? "interim" : "lines"}>
        {text}
        {status === "interim" && "…"}
      </p>
      {translation && (
        <p dir="auto" class="translation secondary" lang={translation.language}>
          {translation.text}
        </p>
      )}
    </>
  );
}

interface TurnProps {
  utterance: Utterance;
  customer: string;
  agent: string;
  /** The time from which it counts. */
  origin: number;
  /** A search has found it. */
  isFound?: boolean;
  onPlay?: () => void;
}

export function UtteranceTurn({ utterance, customer, agent, origin, isFound, onPlay }: TurnProps) {
  const row = useRef<HTMLLIElement>(null);
  useEffect(() => {
    if (isFound) row.current?.scrollIntoView({ block: "center" });
  }, [isFound]);
  const { speaker, status, started_at, is_masked } = utterance;
  const names: Record<string, string> = { customer, bot: t("Bot"), announcement: t("Prompt") };
  const name = names[speaker] ?? (agent || t("Agent"));
  const time = duration(started_at - origin);
  return (
    <li
      class="turn"
      ref={row}
      aria-current={isFound || undefined}
      data-speaker={speaker}
      data-status={status}
    >
      <span class={`avatar ${speaker === "agent" ? "busy" : ""}`}>
        {speaker === "agent" ? (
          initials(name)
        ) : (
          <Icon name={speaker === "customer" ? "user" : "bolt"} />
        )}
      </span>
      <div>
        <div class="row">
          <b>
            <bdi>{name}</bdi>
          </b>
          {onPlay ? (
            <Button kind="link small" label={t("Play from {0}", time)} onClick={onPlay}>
              {time}
            </Button>
          ) : (
            <time class="small muted">{time}</time>
          )}
          {status === "interim" && <span class="small muted">{t("Speaking")}</span>}
          {is_masked && <span class="tag">{t("Masked")}</span>}
        </div>
        <Words utterance={utterance} />
      </div>
    </li>
  );
}

function TranslationDialog({ id, transcript }: { id: string; transcript: Transcript }) {
  const settings = useSettings();
  const own = transcript.translation ? transcript.agent_language : language;
  const codes = new Set([transcript.language, own, ...LANGUAGE_CODES]);
  const languages = [...codes].map((code) => [code, languageName(code)]);
  const modes = [
    ["", t("No translation")],
    ...(settings?.can_translate ? [["captions", t("Captions for you")]] : []),
    ...(settings?.can_interpret ? [["interpreter", t("An interpreter whom both hear")]] : []),
  ];
  return (
    <FormDialog
      title={t("Languages")}
      submit={t("Save")}
      onSubmit={async ({ text }) => {
        const mode = (text("mode") || null) as Schemas["TranslationMode"] | null;
        const agent_language = mode && text("agent_language");
        const body = { language: text("language"), agent_language, mode };
        await request("PUT /v1/calls/{id}/translation", { id }, body);
        refreshRecord({ kind: "call", id });
      }}
    >
      <div class="halves">
        <Choice
          label={t("The customer speaks")}
          name="language"
          value={transcript.language}
          options={languages}
        />
        <Choice
          label={t("With translation, you speak")}
          name="agent_language"
          value={own}
          options={languages}
        />
      </div>
      <Choice
        label={t("Translate")}
        name="mode"
        value={transcript.translation ?? ""}
        options={modes}
      />
      <p class="small muted">
        {t("Machine translation makes mistakes. Confirm names and amounts.")}
      </p>
    </FormDialog>
  );
}

export const TranslationButton = ({ id, transcript }: { id: string; transcript?: Transcript }) =>
  transcript && transcript.state !== "none" ? (
    <Button
      kind={`square ${transcript.translation ? "pressed" : ""}`}
      icon="globe"
      label={t("Languages")}
      onClick={() => dialog.set(<TranslationDialog id={id} transcript={transcript} />)}
    />
  ) : null;
