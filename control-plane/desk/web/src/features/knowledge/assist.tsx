import { useEffect, useMemo, useRef } from "preact/hooks";
import { Button, Callout, type Children, Dialog, dialog, Icon, Status, useStore } from "ui";
import { ONCE, useAction } from "ui/query";
import { can, me, request, type Schemas, useQuery, useSettings } from "../../platform/api";
import { t } from "../../platform/language";
import { Pacer } from "../../platform/pacer";
import { Failure } from "../../platform/page";
import { SavedStore } from "../../platform/saved";
import { plainText } from "./plain";
import { Rendered } from "./text";

type Assistance = Schemas["Assistance"];

/**
 * Asks again only when `version` changes, because each answer costs a search. With `pauseMs`, it
 * slows down to that after a few changes in a row.
 */
export function useAssistance(id: string | undefined, version: unknown, pauseMs?: number) {
  const query = useQuery("GET /v1/assist/{id}", id ? { id } : null, ONCE);
  const pacer = useMemo(() => (pauseMs ? new Pacer(5, pauseMs) : undefined), [id]);
  const asked = useRef<string>(undefined);
  useEffect(() => {
    if (asked.current === id) pacer ? pacer.run(query.refresh) : query.refresh();
    asked.current = id;
  }, [id, version]);
  return query.data;
}

export function phraseName(name: string): string {
  const names: Record<string, string> = {
    greeting: t("Greeting"),
    closing: t("Closing"),
    recording_notice: t("Recording notice"),
  };
  return Object.hasOwn(names, name) ? (names[name] as string) : name.replaceAll("_", " ");
}

export function PhraseAlerts({ assistance, isOver }: { assistance?: Assistance; isOver: boolean }) {
  const missing = assistance?.required.filter(({ is_said }) => isOver && !is_said) ?? [];
  const forbidden = assistance?.forbidden.at(-1);
  return (
    <>
      {forbidden && <Callout tone="warn">{t("“{0}” is a forbidden phrase.", forbidden)}</Callout>}
      {missing.length > 0 && (
        <Callout tone="warn">
          {t("Not heard in this call: {0}", missing.map(({ name }) => phraseName(name)).join(", "))}
        </Callout>
      )}
    </>
  );
}

/** `onUse` gets the suggested phrase. */
export function UpsetHint(props: { phrase?: string | null; onUse?: (phrase: string) => void }) {
  const { phrase, onUse } = props;
  return (
    <div class="upset row small" role="status">
      <p class="grow secondary">
        <Status tone="warn" word={t("The customer seems upset.")} />{" "}
        {phrase && <bdi>“{phrase}”</bdi>}
      </p>
      {phrase && onUse && (
        <Button kind="link" onClick={() => onUse(phrase)}>
          {t("Use this phrase")}
        </Button>
      )}
    </div>
  );
}

const showArticle = ({ title, text }: Schemas["Article"]) =>
  dialog.set(
    <Dialog title={title}>
      <article class="padded">
        <Rendered text={text} />
      </article>
    </Dialog>,
  );

/** Phrases are listed in the order in which they are said. */
const placeOf = ({ name }: { name: string }) =>
  name === "greeting" ? -1 : Number(name === "closing");

const shown = new SavedStore(localStorage, "assist", { isOpen: true });

export function Assist({ assistance }: { assistance?: Assistance }): Children {
  const { isOpen } = useStore(shown);
  if (!assistance) return null;
  const { articles, greeting, required } = assistance;
  return (
    <section class="assist">
      <details
        open={isOpen}
        onToggle={({ currentTarget }) => shown.set({ isOpen: currentTarget.open })}
      >
        <summary class="row">
          <Icon name="down" kind="muted" />
          <h3>{t("Assist")}</h3>
        </summary>
        <div class="stack">
          {greeting && (
            <p class="case secondary" dir="auto">
              {greeting.replaceAll("{agent}", () => me.value?.user?.name ?? "")}
            </p>
          )}
          <ul class="stack tight">
            {required
              .toSorted((left, right) => placeOf(left) - placeOf(right))
              .map(({ name, example, is_said }) => (
                <li key={name}>
                  <Status tone={is_said ? "ok" : "idle"} word={phraseName(name)} />{" "}
                  <span class="small muted" dir="auto">
                    {is_said ? t("Said") : `“${example}”`}
                  </span>
                </li>
              ))}
          </ul>
          {articles.map((article) => (
            <div key={article.name} class="case">
              <Button kind="link" icon="book" onClick={() => showArticle(article)}>
                <bdi class="truncate">{article.title}</bdi>
              </Button>
              <p class="small secondary clamp" dir="auto">
                {plainText(article.text)}
              </p>
            </div>
          ))}
        </div>
      </details>
    </section>
  );
}

/** The draft goes into the note, which the agent still has to read and save. */
export function SummaryButton({ id, onDraft }: { id: string; onDraft: (text: string) => void }) {
  const action = useAction();
  const draft = async () => {
    const { text } = await request("POST /v1/assist/{id}/summary", { id });
    onDraft(`${t("Drafted by a model:")} ${text}`);
  };
  useEffect(
    () =>
      void (
        action.error &&
        dialog.set(
          <Dialog title={t("Draft a summary")}>
            <div class="padded">
              <Failure error={action.error} />
            </div>
          </Dialog>,
        )
      ),
    [action.error],
  );
  if (!useSettings()?.can_summarize || !can("notes")) return null;
  return (
    <Button icon="bolt" disabled={action.isBusy} onClick={() => action.run(draft)}>
      {action.isBusy ? t("Drafting") : t("Draft a summary")}
    </Button>
  );
}
