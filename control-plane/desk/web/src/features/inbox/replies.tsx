// Saved replies, articles and templates.
import { useEffect, useState } from "preact/hooks";
import { Button, closeDialog, Dialog, Input, Select } from "ui";
import { asProblem, type Problem } from "ui/query";
import { me, request, type Schemas } from "../../platform/api";
import { Field, FormDialog } from "../../platform/form";
import { t } from "../../platform/language";
import { Failure } from "../../platform/page";
import type { Conversation } from "../../records/conversations/names";
import { type Actions, useActionsSummary } from "../../records/conversations/summary";
import { useArticleSearch } from "../knowledge/search";

type Entries = Schemas["ArticleEntry"][];

async function readReplies(
  language: string,
  signal: AbortSignal,
  cursor?: string,
): Promise<Entries> {
  const { items, next } = await request("GET /v1/articles", { purpose: "reply", language, cursor });
  return next && !signal.aborted
    ? [...items, ...(await readReplies(language, signal, next))]
    : items;
}

/** Reads all of them. Without a language, it asks nothing. */
export function useSavedReplies(language?: string) {
  const [replies, setReplies] = useState<{ items?: Entries; error?: Problem }>({});
  useEffect(() => {
    if (!language) return;
    const leaving = new AbortController();
    readReplies(language, leaving.signal).then(
      (items) => leaving.signal.aborted || setReplies({ items }),
      (cause) => setReplies({ error: asProblem(cause) }),
    );
    return () => leaving.abort();
  }, [language]);
  return replies;
}

/** What goes with a missing name, so that no "Dear ," or "Hello,!" remains. */
const NAME_WITH_SEPARATOR =
  /^\{name\}[,，、،]? ?|[,，、،]? ?\{name\}(?=[,，、،.!?。！？])| ?\{name\}/gm;

/** Fills in the names of the customer and the agent. */
export function fillReply({ text }: Schemas["Article"], conversation: Conversation) {
  const name =
    conversation.is_forward || conversation.name === conversation.address ? "" : conversation.name;
  return text
    .replace(name ? /\{name\}/g : NAME_WITH_SEPARATOR, () => name)
    .replaceAll("{agent}", () => me.value?.user?.name ?? "");
}

export function InsertDialog({
  conversation,
  wanted,
  onInsert,
}: {
  conversation: Conversation;
  wanted: string;
  onInsert: (text: string, actions: Actions) => void;
}) {
  const [query, setQuery] = useState("");
  const summarize = useActionsSummary();
  const saved = useSavedReplies(wanted);
  const found = useArticleSearch(query, wanted);
  const articles = (query.trim() ? found.data?.items : saved.items)?.map(({ article }) => article);
  const insert = (article: Schemas["Article"]) => {
    onInsert(fillReply(article, conversation), article.actions);
    closeDialog();
  };
  return (
    <Dialog title={t("Saved replies and articles")}>
      <div class="padded stack articles">
        <Input label={t("Search in any language")} value={query} onInput={setQuery} />
        <Failure error={found.error ?? saved.error} />
        {articles?.length === 0 && <p class="muted">{t("Nothing was found.")}</p>}
        {articles?.map((article) => (
          <div key={article.name} class="case">
            <div class="row">
              <b dir="auto">{article.title}</b>
              {article.purpose === "internal" && <span class="tag">{t("Internal")}</span>}
              <Button kind="push" onClick={() => insert(article)}>
                {t("Insert")}
              </Button>
            </div>
            <p class="secondary lines clamp" dir="auto">
              {article.text}
            </p>
            <p class="small muted">{summarize(article.actions ?? {})}</p>
          </div>
        ))}
      </div>
    </Dialog>
  );
}

function labelOf({ part, name, index }: Schemas["TemplatePlace"]) {
  const labels = {
    body: `{{${name}}}`,
    header: t("Header: {0}", name),
    header_media: t("Web address of the header's file"),
    button: t("Link of button {0}", index + 1),
  };
  return labels[part];
}

export function TemplateDialog({
  id,
  templates,
}: {
  id: string;
  templates: Schemas["Template"][];
}) {
  const [index, setIndex] = useState("0");
  const template = templates[Number(index)];
  if (!template) return null;
  const { name, language, header, text, buttons, places } = template;
  const fields = places.map((place, position) => ({ name: `value${position}`, place }));
  return (
    <FormDialog
      title={t("Send a template")}
      submit={t("Send")}
      onSubmit={(values) =>
        request(
          "POST /v1/conversations/{id}/messages",
          { id },
          { template: { name, language, values: fields.map((field) => values.text(field.name)) } },
        )
      }
    >
      <Select
        label={t("Template")}
        options={Object.fromEntries(
          templates.map((each, index) => [index, `${each.name} (${each.language})`]),
        )}
        value={index}
        onChange={setIndex}
      />
      <p class="case lines" dir="auto">
        {[header, text, ...buttons].filter(Boolean).join("\n")}
      </p>
      {fields.map((field) => (
        <Field key={index + field.name} label={labelOf(field.place)} name={field.name} required />
      ))}
    </FormDialog>
  );
}
