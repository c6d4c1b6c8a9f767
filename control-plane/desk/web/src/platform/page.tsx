// The frame of a page, and the states that all pages share.
import { useEffect } from "preact/hooks";
import { Button, Callout, type Children, Empty, Icon, Skeleton, Store } from "ui";
import type { Problem, Query } from "ui/query";
import { language, t } from "./language";
import { useServerText } from "./language/server";
import type { Labeller } from "./language/translator";

const title = new Store({ unread: 0, offer: "", page: "" });
title.listeners.add(() => {
  const { unread, offer, page } = title.value;
  document.title = `${unread ? `(${unread}) ` : ""}${offer || page} · Voxmesh Desk`;
});

/** The unread count and the word for an offer are in the title of every page. */
export const setTitle = (part: Partial<typeof title.value>) =>
  title.set({ ...title.value, ...part });

export const useTitle = (page: string) => useEffect(() => setTitle({ page }), [page]);

export function Page(props: { title: string; tools?: Children; children: Children }) {
  useTitle(props.title);
  return (
    <main class="pane wide" id="content" tabIndex={-1}>
      <header class="topbar">
        <h1>{props.title}</h1>
        {props.tools}
      </header>
      {/* biome-ignore lint/a11y/noNoninteractiveTabindex: it scrolls */}
      <div class="page stack scroll" tabIndex={0}>
        {props.children}
      </div>
    </main>
  );
}

/** The fallback of a page's `Boundary`. */
export const showError = (error: unknown, retry: () => void) => (
  <Page title={t("This could not be loaded")}>
    <Empty icon="alert" title={`${error}`}>
      <Button onClick={retry}>{t("Try again")}</Button>
    </Empty>
  </Page>
);

export const Tabs = (props: { path: string; tabs: Record<string, string> }) => (
  <nav class="tabs" aria-label={t("Sections")}>
    {Object.entries(props.tabs).map(([href, name]) => (
      <a key={href} href={href} aria-current={href === props.path ? "page" : undefined}>
        {name}
      </a>
    ))}
  </nav>
);

/** Shows the whole address, so that the user can pass it on to an operator. */
const withManualLinks = (text: string) =>
  text.split(/(?<= )(\/manual\/[\w/#-]+)/).map((part, index) =>
    index % 2 ? (
      <a key={part} href={part} target="_blank" rel="noopener">
        {location.origin + part}
      </a>
    ) : (
      part
    ),
  );

interface FailureProps {
  error?: Problem;
  labelOf?: Labeller;
}

/** The common refusals have words of their own. */
function Description({
  error: { message, fix, reason },
  labelOf,
}: FailureProps & { error: Problem }) {
  const serverText = useServerText();
  const known: Record<string, string> = {
    LOGIN_FAILED: t("The address or the password is wrong."),
    CODE_REQUIRED: t("Enter the current code of your authenticator app."),
    THROTTLED: t("There were too many attempts. Try again later."),
    VERSION_MISMATCH: t("Somebody else has changed this. Open it again."),
    NUMBER_TAKEN: t("Another contact has this number. Merge the two instead."),
    LEGAL_HOLD: t("This contact has a legal hold."),
    ASSIGNED: t("Another agent has this conversation."),
    NO_AGENT: t("No agent has had this part of the call, so it has no outcome."),
    NEW_MESSAGE: t("A new message has just arrived. Read it, and then try again."),
    SUPERSEDED: t("The customer has a newer conversation on this channel. Use that one."),
    CHANGED: t("It has changed since, and stays as it is."),
    OPTED_OUT: t("The customer wants no more SMS."),
    WINDOW_CLOSED: t("The reply window has closed."),
    DATABASE: t("The database does not respond. Calls go on without it."),
  };
  const sentence = (text: string) =>
    serverText(text, labelOf)
      .replace(/^./, (first) => first.toUpperCase())
      .replace(/[^.。?？؟]$/, /ja|zh/.test(language) ? "$&。" : "$&.");
  const text = () => `${sentence(message.replace(/^\w*Error: /, ""))} ${sentence(fix ?? "")}`;
  return <>{known[reason] ?? withManualLinks(text())}</>;
}

export const Failure = ({ error, labelOf }: FailureProps) =>
  error && (
    <Callout tone="danger">
      <span class="lines">
        <Description {...{ error, labelOf }} />
      </span>
    </Callout>
  );

/** Renders a response, or why there is none. Old data stays, under a warning, while requests fail. */
export function Loaded<T>({
  query,
  children,
}: {
  query: Query<T>;
  children: (data: T) => Children;
}) {
  const { data, error } = query;
  if (error?.status === 404) return <Empty icon="search" title={t("Not found")} />;
  if (error?.status === 403)
    return (
      <Empty icon="lock" title={t("You may not see this")}>
        <p dir="auto">
          <Description error={error} />
        </p>
      </Empty>
    );
  if (error && !data)
    return (
      <Empty icon="alert" tone="danger" title={t("This could not be loaded")}>
        <p dir="auto">
          <Description error={error} />
        </p>
        <Button onClick={query.refresh}>{t("Try again")}</Button>
      </Empty>
    );
  if (!data) return <Skeleton label={t("Loading")} />;
  return (
    <>
      {error && (
        <Callout tone="warn">
          <Description error={error} />
        </Callout>
      )}
      {children(data)}
    </>
  );
}

export const DownloadLink = (props: {
  href: string;
  onClick?: (event: MouseEvent) => void;
  children: Children;
}) => (
  <a class="button" href={props.href} onClick={props.onClick} download>
    <Icon name="save" />
    {props.children}
  </a>
);
