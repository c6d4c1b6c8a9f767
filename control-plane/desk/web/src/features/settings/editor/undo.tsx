// Undo and Redo for the values of a draft.
import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import { Button, dialog } from "ui";
import { latinKey } from "../../../platform/keys";
import { canonical, type Values } from "../form/shape";
import { t } from "../language";

const UNDO_MAX = 100;

const isTextField = (target: EventTarget | null) =>
  target instanceof Element && target.matches("textarea, input:not([type=checkbox], [type=file])");

export function useUndo(
  values: Values,
  setValues: (values: Values) => void,
  { isBusy: isSaving, isEdited }: { isBusy: boolean; isEdited: boolean },
) {
  const [{ past, future }, setStacks] = useState({ past: [] as Values[], future: [] as Values[] });
  const last = useRef({ values, isSaving, field: null as Element | null });
  useLayoutEffect(() => {
    const before = last.current;
    last.current = { ...before, values, isSaving };
    // Saving brings the server's way of writing the same values. An edit meanwhile is a change.
    if (before.isSaving && !isEdited) {
      last.current.field = null;
      return;
    }
    if (before.values === values || canonical(before.values) === canonical(values)) return;
    const field = isTextField(document.activeElement) ? document.activeElement : null;
    last.current.field = field;
    // What is typed into one field is undone at once.
    if (!field || field !== before.field)
      setStacks({ past: [...past, before.values].slice(-UNDO_MAX), future: [] });
  }, [values, isSaving]);
  const show = (shown: Values, stacks: { past: Values[]; future: Values[] }) => {
    last.current = { values: shown, isSaving, field: null };
    setStacks(stacks);
    setValues(shown);
  };
  const [previous, next] = [past.at(-1), future.at(-1)];
  return {
    undo:
      previous && (() => show(previous, { past: past.slice(0, -1), future: [...future, values] })),
    redo: next && (() => show(next, { past: [...past, values], future: future.slice(0, -1) })),
  };
}

/** In a text field, the keys keep the browser's own meaning. */
export function UndoButtons(props: ReturnType<typeof useUndo>) {
  const { undo, redo } = props;
  const latest = useRef(props);
  latest.current = props;
  useEffect(() => {
    const handle = (event: KeyboardEvent) => {
      if (!(event.ctrlKey || event.metaKey) || event.altKey || latinKey(event) !== "z") return;
      if (dialog.value || isTextField(event.target)) return;
      event.preventDefault();
      latest.current[event.shiftKey ? "redo" : "undo"]?.();
    };
    addEventListener("keydown", handle);
    return () => removeEventListener("keydown", handle);
  }, []);
  return (
    <span class="row">
      <Button
        kind="square"
        icon="undo"
        label={t("Undo")}
        disabled={!undo}
        onClick={() => undo?.()}
      />
      <Button
        kind="square redo"
        icon="undo"
        label={t("Redo")}
        disabled={!redo}
        onClick={() => redo?.()}
      />
    </span>
  );
}
