// A modal dialog makes the rest of the page inert, so what must stay usable is repeated inside it.
import { createPortal } from "preact";
import { useLayoutEffect, useState } from "preact/hooks";
import type { Children } from "ui";

const findDialog = () => document.querySelector("dialog[open]");

export function AboveDialog({ children }: { children: Children }) {
  const [dialog, setDialog] = useState(findDialog);
  useLayoutEffect(() => {
    const observer = new MutationObserver(() => setDialog(findDialog()));
    observer.observe(document.body, { subtree: true, attributeFilter: ["open"] });
    return () => observer.disconnect();
  }, []);
  return dialog && createPortal(<div class="above-dialog">{children}</div>, dialog);
}
