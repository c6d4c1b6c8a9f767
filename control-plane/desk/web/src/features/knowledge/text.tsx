// The text of an article, which the help centre reads as Markdown.
import { useRef, useState } from "preact/hooks";
import { Button, useSettled } from "ui";
import { ONCE, useAction } from "ui/query";
import { request, useQuery } from "../../platform/api";
import { t } from "../../platform/language";
import { Failure, Loaded } from "../../platform/page";

/** Leaving the workspace would end a call. */
const inNewTabs = (html: string) =>
  html.replaceAll("<a href=", '<a target="_blank" rel="noreferrer" href=');

export function Rendered({ text }: { text: string }) {
  const query = useQuery("POST /v1/article-previews", {}, ONCE, { text });
  return (
    <Loaded query={query}>
      {({ html }) => (
        // desk has escaped the text's own HTML.
        <div class="rendered" dir="auto" dangerouslySetInnerHTML={{ __html: inNewTabs(html) }} />
      )}
    </Loaded>
  );
}

export function ArticleText(props: { initial: string; hint?: string; isMarkdown: boolean }) {
  const [text, setText] = useState(props.initial);
  const [isPreviewed, setPreviewed] = useState(false);
  const area = useRef<HTMLTextAreaElement>(null);
  const picker = useRef<HTMLInputElement>(null);
  const action = useAction(() => {});
  const addImage = async (file: File) => {
    const { path } = await request("POST /v1/article-images", {}, file);
    const description = file.name.replace(/\.\w+$|[[\]\\]/g, "");
    const field = area.current;
    field?.setRangeText(
      `\n\n![${description}](${path})\n\n`,
      field.selectionEnd,
      field.selectionEnd,
      "end",
    );
    // The dialog learns of unsaved changes from this event.
    field?.dispatchEvent(new Event("input", { bubbles: true }));
    field?.focus();
  };
  return (
    <div class="stack tight">
      <label class="field">
        <span>{t("Text")}</span>
        <textarea
          class="input prose"
          dir="auto"
          name="text"
          rows={8}
          ref={area}
          value={text}
          onInput={({ currentTarget }) => setText(currentTarget.value)}
          required
        />
        {props.hint && <span class="small muted">{props.hint}</span>}
      </label>
      {props.isMarkdown && (
        <div class="row wrap">
          <Button icon="clip" disabled={action.isBusy} onClick={() => picker.current?.click()}>
            {t("Add an image")}
          </Button>
          <input
            type="file"
            accept="image/png,image/jpeg,image/gif,image/webp"
            hidden
            ref={picker}
            onChange={({ currentTarget }) => {
              const [file] = currentTarget.files ?? [];
              if (file) action.run(() => addImage(file));
              currentTarget.value = "";
            }}
          />
          <button
            type="button"
            class="button"
            aria-expanded={isPreviewed}
            onClick={() => setPreviewed(!isPreviewed)}
          >
            {t("Preview")}
          </button>
        </div>
      )}
      <Failure error={action.error} />
      {props.isMarkdown && isPreviewed && <Preview text={text} />}
    </div>
  );
}

const Preview = ({ text }: { text: string }) => (
  <article class="inset">
    <Rendered text={useSettled(text)} />
  </article>
);
