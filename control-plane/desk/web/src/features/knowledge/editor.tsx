// The dialog that writes an article, or its draft.
import { Callout, url } from "ui";
import { navigate } from "ui/router";
import { request, type Schemas } from "../../platform/api";
import { Check, Choice, Field, FormDialog, type Values } from "../../platform/form";
import { language, t } from "../../platform/language";

type Article = Schemas["Article"];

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

const Area = (props: {
  label: string;
  name: string;
  rows: number;
  value?: string;
  hint: string;
  required?: boolean;
}) => (
  <label class="field">
    <span>{props.label}</span>
    <textarea
      class="input prose"
      dir="auto"
      name={props.name}
      rows={props.rows}
      defaultValue={props.value}
      required={props.required}
    />
    <span class="small muted">{props.hint}</span>
  </label>
);

interface DialogProps {
  article?: Article;
  /** Without `article`, it adds a translation. */
  source?: Article;
  draft?: Schemas["BotDraft"];
  /** What the bot should learn. It proposes a public draft. */
  initial?: { language: string; questions: string };
  notice?: string;
  onSaved?: () => Promise<unknown>;
}

export function ArticleDialog(props: DialogProps) {
  const { article, source = article, draft, initial } = props;
  const [, name = source?.name, ownLanguage = article?.language] = draft?.object.split("/") ?? [];
  const save = async ({ text, has }: Values) => {
    const params = { id: name ?? text("name"), language: ownLanguage ?? text("language") };
    const object = `article/${params.id}/${params.language}`;
    const body = {
      title: text("title"),
      text: text("text"),
      questions: text("questions"),
      url: text("url"),
      purpose: text("purpose") as Article["purpose"],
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
  const own = draft?.article ?? article;
  const shown = own ?? source;
  return (
    <FormDialog
      title={own ? t("Edit") : source ? t("Add a translation") : t("New article")}
      submit={t("Save")}
      onSubmit={save}
    >
      {props.notice && <Callout tone="warn">{props.notice}</Callout>}
      {draft?.is_outdated && <Callout tone="warn">{outdatedNotice()}</Callout>}
      <div class="thirds">
        {!name && <Field label={t("Name")} name="name" hint="returns-policy" required />}
        {!ownLanguage && (
          <Field
            label={t("Language")}
            name="language"
            value={initial?.language ?? (source ? "" : language)}
            hint="en, es-MX, zh"
            required
          />
        )}
        <Choice
          label={t("Use")}
          name="purpose"
          value={shown?.purpose ?? (initial ? "public" : "internal")}
          options={Object.entries(purposeNames())}
        />
      </div>
      <Field label={t("Title")} name="title" value={shown?.title} required />
      <Area
        label={t("Text")}
        name="text"
        rows={8}
        value={shown?.text}
        hint={t("In a saved reply, {name} and {agent} are filled in.")}
        required
      />
      <Area
        label={t("Questions")}
        name="questions"
        rows={4}
        value={initial?.questions ?? own?.questions}
        hint={t("How customers ask for it, one on each line. Twenty make the bot reliable.")}
      />
      <Field label={t("Public page")} name="url" type="url" value={own?.url ?? ""} />
      <Check
        label={t("Save as a draft, which is tested and published under Bot")}
        name="draft"
        checked={Boolean(draft ?? initial)}
      />
    </FormDialog>
  );
}
