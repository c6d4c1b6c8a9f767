import { useEffect } from "preact/hooks";
import { dialog, Icon } from "ui";
import { navigate } from "ui/router";
import { latinKey } from "../../platform/keys";
import { t } from "../../platform/language";
import { FIELD_ID } from "./state";

const IS_APPLE = /Mac|iPhone|iPad/.test(navigator.userAgent);

function openSearch() {
  if (location.pathname !== "/search") navigate("/search");
  const field = document.getElementById(FIELD_ID) as HTMLInputElement | null;
  field?.focus();
  field?.select();
}

function handleKey(event: KeyboardEvent) {
  const hasModifier = IS_APPLE ? event.metaKey : event.ctrlKey;
  if (!hasModifier || latinKey(event) !== "k" || event.altKey || event.shiftKey) return;
  // Leaving the page would lose what an open form holds.
  if (event.defaultPrevented || dialog.value) return;
  event.preventDefault();
  openSearch();
}

/** The navigation's way to the search page. */
export function SearchBox() {
  useEffect(() => {
    addEventListener("keydown", handleKey);
    return () => removeEventListener("keydown", handleKey);
  }, []);
  return (
    <button
      type="button"
      class="button search"
      aria-keyshortcuts={IS_APPLE ? "Meta+K" : "Control+K"}
      onClick={openSearch}
    >
      <Icon name="search" />
      {t("Search")}
      <kbd class="push">{IS_APPLE ? "⌘ K" : "Ctrl K"}</kbd>
    </button>
  );
}
