import { useEffect, useState } from "preact/hooks";
import { Button, Empty, Skeleton } from "ui";
import { useAction } from "ui/query";
import { loadMe } from "./api";
import { t } from "./language";
import { Failure, Page } from "./page";
import type { Pages } from "./routes";

const NotFound = () => (
  <Page title={t("Not found")}>
    <Empty icon="alert" title={t("Not found")} />
  </Page>
);

function LoadFailure() {
  const action = useAction();
  // A reload while desk is down would lose the page, and with it the phone.
  const reload = () => loadMe().then(() => location.reload());
  return (
    <Empty icon="alert" tone="danger" title={t("This could not be loaded")}>
      <Failure error={action.error} />
      <Button onClick={() => action.run(reload)}>{t("Try again")}</Button>
    </Empty>
  );
}

/** Returns a component that shows one of some pages, and loads them when it is first shown. */
export function lazyPages(load: () => Promise<{ PAGES: Pages }>) {
  let loaded: Pages | undefined;
  return function LazyPage({ pattern, id }: { pattern: string; id: string }) {
    const [outcome, setOutcome] = useState<"loaded" | "failed">();
    useEffect(() => {
      const keep = ({ PAGES }: { PAGES: Pages }) => {
        loaded = PAGES;
        setOutcome("loaded");
      };
      if (!loaded) load().then(keep, () => setOutcome("failed"));
    }, []);
    const Found = loaded && (loaded[pattern] ?? NotFound);
    if (Found) return <Found id={id} />;
    return (
      <Page title={t("Loading")}>
        {outcome === "failed" ? <LoadFailure /> : <Skeleton label={t("Loading")} />}
      </Page>
    );
  };
}
