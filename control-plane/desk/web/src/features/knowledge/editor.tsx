// The dialog that writes an article, or its draft.
import { useState } from "preact/hooks";
import { Callout, url } from "ui";
import { asProblem, ONCE } from "ui/query";
import { navigate } from "ui/router";
import { request, type Schemas, useQuery } from "../../platform/api";
import { Check, Choice, Field, FormDialog, type Values } from "../../platform/form";
import { languageName } from "../../platform/format";
import { isId, slugOf } from "../../platform/ids";
import { LANGUAGE_CODES, language, locale, t } from "../../platform/language";
import { ActionsFields } from "../../records/conversations/actions";
import { ArticleText } from "./text";

const SLUG_CHARS_MAX = 50;

type Article = Schemas["Article"];
type Purpose = Article["purpose"];

export const purposeNames = () => ({
  public: t("For customers and the bot"),
  internal: t("Internal"),
  reply: t("Saved reply"),
});

export const findDraft = async (object: string) =>
  (await request("GET /v1/bot/drafts", { prefix: object })).items.find(
    (it) => it.object === object,
  );

export const outdatedNotice = () =>
  t("The article has changed since its draft was saved. Compare them under Bot first.");

async function isTaken(id: string) {
  const drafts = await request("GET /v1/bot/drafts", { prefix: `article/${id}/` });
  if (drafts.items.length > 0) return true;
  return request("GET /v1/articles/{id}", { id }).then(
    () => true,
    (error) => (asProblem(error).status === 404 ? false : Promise.reject(error)),
  );
}

/** Under a name that is taken, a new article would become a translation of the other one. */
async function findFreeName(title: string) {
  const slug = slugOf(title, "article", SLUG_CHARS_MAX);
  let name = slug;
  for (let number = 2; await isTaken(name); number++) name = `${slug}-${number}`;
  return name;
}

/** A new article has none chosen, so that it is neither hidden nor shown by oversight. */
function PurposeField(props: { value?: Purpose; onChange: (purpose: Purpose) => void }) {
  const hints = {
    public: t("The bot may send it, and the help centre can show it."),
    internal: t("Only your team finds it."),
    reply: t("Agents insert it into their messages."),
  };
  return (
    <fieldset>
      <legend>{t("Use")}</legend>
      <div class="purposes">
        {(Object.entries(purposeNames()) as [Purpose, string][]).map(([purpose, name]) => (
          <label key={purpose}>
            <input
              type="radio"
              name="purpose"
              value={purpose}
              checked={purpose === props.value}
              required
              onChange={() => props.onChange(purpose)}
            />
            <span class="medium">{name}</span>
            <span class="small secondary">{hints[purpose]}</span>
          </label>
        ))}
      </div>
    </fieldset>
  );
}

const OTHER_LANGUAGE = "other";

function LanguageField(props: { value: string; taken?: string; onChange: (code: string) => void }) {
  const { value, taken, onChange } = props;
  if (value === OTHER_LANGUAGE)
    return <Field label={t("Language")} name="language" hint="sv, es-MX" required />;
  const options = [...new Set([...LANGUAGE_CODES, value])]
    .flatMap((code) => (code && code !== taken ? [[code, languageName(code)] as const] : []))
    .sort(([, left], [, right]) => left.localeCompare(right, locale));
  return (
    <Choice
      label={t("Language")}
      name="language"
      options={[
        ...(value ? [] : [["", ""]]),
        ...options.map((option) => [...option]),
        [OTHER_LANGUAGE, t("Another language…")],
      ]}
      required
      {...{ value, onChange }}
    />
  );
}

interface DialogProps {
  article?: Article;
  /** Without `article`, it adds a translation. */
  source?: Article;
  draft?: Schemas["BotDraft"];
  /** What the bot should learn. It proposes a public draft. */
  initial?: { language: string; questions: string };
  /** The use of a new one. */
  purpose?: Purpose;
  notice?: string;
  onSaved?: () => Promise<unknown>;
}

function HelpCentreFields(props: {
  language: string;
  category?: string | null;
  isPublished: boolean;
}) {
  const others = useQuery(
    "GET /v1/articles",
    { language: props.language, purpose: "public" },
    ONCE,
  );
  const categories = others.data?.items.flatMap(({ article }) => article.category || []);
  return (
    <>
      <Field
        label={t("Category")}
        name="category"
        value={props.category ?? ""}
        options={[...new Set(categories)]}
      />
      <Check
        label={t("Publish this language in the help centre, where anybody can read it")}
        name="is_published"
        checked={props.isPublished}
      />
    </>
  );
}

export function ArticleDialog(props: DialogProps) {
  const { article, source = article, draft, initial } = props;
  const [, name = source?.name, ownLanguage = article?.language] = draft?.object.split("/") ?? [];
  const own = draft?.article ?? article;
  const shown = own ?? source;
  const [purpose, setPurpose] = useState(
    shown?.purpose ?? props.purpose ?? (initial ? "public" : undefined),
  );
  const [chosenLanguage, setLanguage] = useState(initial?.language ?? (source ? "" : language));
  const [actions, setActions] = useState(shown?.actions ?? {});
  const isSource = article ? article.is_source : !source;
  const save = async ({ text, has }: Values) => {
    const typed = text("name").trim();
    const params = {
      id: name ?? (isId(typed) ? typed : await findFreeName(typed || text("title"))),
      language: ownLanguage ?? text("language"),
    };
    const object = `article/${params.id}/${params.language}`;
    const body = {
      title: text("title"),
      text: text("text"),
      questions: text("questions"),
      url: text("url"),
      purpose,
      category: has("category") ? text("category") : own?.category,
      is_published: has("is_published"),
      ...(isSource && { actions: purpose === "reply" ? actions : {} }),
      version: article?.version ?? draft?.published_version ?? 0,
    };
    if (has("draft")) {
      await request(
        "PUT /v1/bot/drafts",
        { object },
        { article: body, version: draft?.version ?? 0 },
      );
      return props.onSaved ? props.onSaved() : navigate("/bot");
    }
    const { id } = await request("PUT /v1/articles/{id}/{language}", params, body);
    if (draft) await request("DELETE /v1/bot/drafts", { object, version: draft.version });
    await props.onSaved?.();
    navigate(url`/knowledge/${params.id}?language=${id.split("/")[1] ?? ""}`);
  };
  const newTitle = purpose === "reply" ? t("New saved reply") : t("New article");
  return (
    <FormDialog
      title={own ? t("Edit") : source ? t("Add a translation") : newTitle}
      submit={t("Save")}
      onSubmit={save}
    >
      {props.notice && <Callout tone="warn">{props.notice}</Callout>}
      {draft?.is_outdated && <Callout tone="warn">{outdatedNotice()}</Callout>}
      <div class="article-heading">
        <Field label={t("Title")} name="title" value={shown?.title} required />
        {!ownLanguage && (
          <LanguageField value={chosenLanguage} taken={source?.language} onChange={setLanguage} />
        )}
      </div>
      <PurposeField value={purpose} onChange={setPurpose} />
      <ArticleText
        initial={shown?.text ?? ""}
        hint={
          {
            public: t("The help centre reads it as Markdown. The bot sends plain text."),
            internal: undefined,
            reply: t("In a saved reply, {name} and {agent} are filled in."),
          }[purpose ?? "internal"]
        }
        isMarkdown={purpose === "public" || purpose === "internal"}
      />
      {purpose === "public" && (
        <HelpCentreFields
          language={
            ownLanguage ?? (LANGUAGE_CODES.includes(chosenLanguage) ? chosenLanguage : language)
          }
          category={shown?.category}
          isPublished={Boolean(own?.is_published)}
        />
      )}
      {purpose === "reply" && isSource && (
        <fieldset class="stack tight">
          <legend>{t("When it is sent")}</legend>
          <div class="inset">
            <ActionsFields value={actions} onChange={setActions} />
          </div>
        </fieldset>
      )}
      <label class="field">
        <span>{t("Questions")}</span>
        <textarea
          class="input prose"
          dir="auto"
          name="questions"
          rows={4}
          defaultValue={initial?.questions ?? own?.questions}
        />
        <span class="small muted">
          {t("How customers ask for it, one on each line. Twenty make the bot reliable.")}
        </span>
      </label>
      {!name && (
        <Field
          label={t("ID")}
          name="name"
          hint={t("For its address. If you leave it empty, it is made from the title.")}
        />
      )}
      <Field label={t("Public page")} name="url" type="url" value={own?.url ?? ""} />
      <Check
        label={t("Save as a draft, which is tested and published under Bot")}
        name="draft"
        checked={Boolean(draft ?? initial)}
      />
    </FormDialog>
  );
}
