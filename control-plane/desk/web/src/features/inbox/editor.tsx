// The composer's text field. `@` suggests colleagues in a note, and `/` suggests saved replies.
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { isComposing } from "../../platform/keys";
import { t } from "../../platform/language";
import { findTrigger } from "../../records/conversations/mentions";
import type { Conversation } from "../../records/conversations/names";
import { type Actions, useActionsSummary } from "../../records/conversations/summary";
import { EDITOR_ID } from "./focus";
import { fillReply, useSavedReplies } from "./replies";

const LIST_ID = "composer-suggestions";
const SUGGESTIONS_MAX = 8;
const STEPS: Record<string, number> = { ArrowDown: 1, ArrowUp: -1 };

interface Suggestion {
  title: string;
  detail?: string;
  /** Replaces what was typed. */
  text: string;
  actions?: Actions;
}

interface EditorProps {
  conversation: Conversation;
  label: string;
  placeholder: string;
  text: string;
  /** Those who can be mentioned. */
  names: string[];
  /** That of the saved replies. */
  language: string;
  sendsByEnter: boolean;
  /** `actions` are those of a saved reply that was just inserted. */
  onInput: (text: string, actions?: Actions) => void;
  onFiles: (files: File[]) => void;
  onSubmit: () => void;
}

/** Returns nothing while they are loading. */
function useSuggestions(
  props: EditorProps,
  trigger: ReturnType<typeof findTrigger>,
): Suggestion[] | undefined {
  const { items, error } = useSavedReplies(trigger?.key === "/" ? props.language : undefined);
  const summarize = useActionsSummary();
  if (!trigger) return [];
  const fits = (text: string) =>
    text.toLocaleLowerCase().includes(trigger.words.toLocaleLowerCase());
  if (trigger.key === "@")
    return props.names.filter(fits).map((name) => ({ title: name, text: `@${name} ` }));
  return (error ? [] : items)
    ?.filter(({ article }) => fits(article.title) || fits(article.name))
    .map(({ article }) => {
      const text = fillReply(article, props.conversation);
      const { title, actions } = article;
      return { title, detail: summarize(actions ?? {}) || text, text, actions };
    });
}

export function Editor(props: EditorProps) {
  const { label, text, onInput } = props;
  const field = useRef<HTMLTextAreaElement>(null);
  // Only typing suggests something. A click, Escape or a choice ends that.
  const [caret, setCaret] = useState<number>();
  const [wanted, setWanted] = useState(0);
  const placed = useRef<number>(undefined);
  const trigger = caret === undefined ? undefined : findTrigger(text, caret);
  const found = useSuggestions(props, trigger);
  const suggestions = found?.slice(0, SUGGESTIONS_MAX) ?? [];
  const active = Math.min(wanted, suggestions.length - 1);
  const close = () => setCaret(undefined);
  useLayoutEffect(() => {
    if (placed.current !== undefined)
      field.current?.setSelectionRange(placed.current, placed.current);
    placed.current = undefined;
  });
  const choose = (suggestion: Suggestion) => {
    const before = text.slice(0, trigger?.start) + suggestion.text;
    placed.current = before.length;
    onInput(before + text.slice(caret), suggestion.actions);
    close();
  };
  const handleKey = (event: KeyboardEvent) => {
    const { key } = event;
    const chosen = suggestions[active];
    const step = STEPS[key];
    if (isComposing(event)) return;
    if (chosen && step) setWanted((active + step + suggestions.length) % suggestions.length);
    else if (chosen && (key === "Enter" || key === "Tab")) choose(chosen);
    else if (chosen && key === "Escape") close();
    else if (key === "Escape") field.current?.blur();
    else if (
      key === "Enter" &&
      (event.ctrlKey || event.metaKey || (props.sendsByEnter && !event.shiftKey))
    ) {
      // Otherwise Enter was meant to choose a saved reply.
      if (found) props.onSubmit();
    } else return void (/^(Arrow|Home|End)/.test(key) && close());
    event.preventDefault();
  };
  const takeFiles = (event: Event, data: DataTransfer | null) => {
    // Office programs copy a picture of the text beside the text.
    if (!data?.files.length || (event.type === "paste" && data.types.includes("text/plain")))
      return;
    event.preventDefault();
    props.onFiles([...data.files]);
  };
  const isOpen = suggestions.length > 0;
  return (
    <>
      <textarea
        ref={field}
        id={EDITOR_ID}
        rows={props.sendsByEnter ? 2 : 5}
        dir="auto"
        aria-label={label}
        aria-autocomplete="list"
        aria-controls={isOpen ? LIST_ID : undefined}
        aria-activedescendant={isOpen ? `${LIST_ID}-${active}` : undefined}
        placeholder={props.placeholder}
        value={text}
        onInput={({ currentTarget }) => {
          onInput(currentTarget.value);
          setCaret(currentTarget.selectionEnd);
          setWanted(0);
        }}
        onKeyDown={handleKey}
        onClick={close}
        onBlur={close}
        onPaste={(event) => takeFiles(event, event.clipboardData)}
        onDrop={(event) => takeFiles(event, event.dataTransfer)}
      />
      {isOpen && (
        <div id={LIST_ID} class="menu up suggestions" role="listbox" aria-label={t("Suggestions")}>
          {suggestions.map((suggestion, index) => (
            <button
              key={suggestion.title + index}
              id={`${LIST_ID}-${index}`}
              type="button"
              role="option"
              tabIndex={-1}
              aria-selected={index === active}
              // The field keeps the focus.
              onMouseDown={(event) => event.preventDefault()}
              onClick={() => choose(suggestion)}
            >
              <bdi class="medium">{suggestion.title}</bdi>
              <bdi class="truncate grow small secondary">{suggestion.detail}</bdi>
            </button>
          ))}
        </div>
      )}
    </>
  );
}
