import { type ComponentType, render } from "preact";
import { useErrorBoundary, useLayoutEffect } from "preact/hooks";
import {
  applyTheme,
  closeDialog,
  dialog,
  Empty,
  Icon,
  type IconName,
  Logo,
  OpenDialog,
  Store,
  useStore,
} from "ui";
import { asProblem, refreshMatching, sleep } from "ui/query";
import { address, followLinks, navigate } from "ui/router";
import { can, followChanges, loadMe, me, request, type Scope } from "./api";
import { CampaignsPage } from "./campaigns/list";
import { CampaignPage } from "./campaigns/page";
import { CasesPage } from "./cases/list";
import { CasePage } from "./cases/page";
import { ConversationsPage } from "./conversation/list";
import { ConversationPage } from "./conversation/pane";
import { initials } from "./format";
import { t } from "./language";
import { Page } from "./page";
import { AccountPage, Login, PasswordDialog } from "./pages/account";
import { ContactPage } from "./pages/contact";
import { ContactsPage } from "./pages/contacts";
import { ArticlePage, KnowledgePage } from "./pages/knowledge";
import { LivePage } from "./pages/live";
import { PrivacyPage } from "./pages/privacy";
import { EvaluationPage, QualityPage } from "./pages/quality";
import { ReportsPage } from "./pages/reports";
import { SettingsPage } from "./pages/settings";
import { runPhone, useAgent } from "./phone";
import { WorkforcePage } from "./workforce/page";
import { CallPage, Workspace } from "./workspace/page";
import { Softphone } from "./workspace/softphone";

const RETRY_MS = 2000;

const SECTIONS: { href: string; title: string; icon: IconName; scope: Scope }[] = [
  { href: "/", title: t("Workspace"), icon: "inbox", scope: "phone" },
  { href: "/conversations", title: t("Conversations"), icon: "chat", scope: "cases" },
  { href: "/cases", title: t("Cases"), icon: "case", scope: "cases" },
  { href: "/live", title: t("Live"), icon: "pulse", scope: "supervise" },
  { href: "/contacts", title: t("Contacts"), icon: "user", scope: "edit_contacts" },
  { href: "/knowledge", title: t("Knowledge"), icon: "book", scope: "conversations" },
  { href: "/quality", title: t("Quality"), icon: "check", scope: "supervise" },
  { href: "/campaigns", title: t("Campaigns"), icon: "out", scope: "supervise" },
  { href: "/workforce", title: t("Workforce"), icon: "calendar", scope: "supervise" },
  { href: "/reports", title: t("Reports"), icon: "bars", scope: "supervise" },
  { href: "/privacy", title: t("Privacy"), icon: "shield", scope: "privacy" },
  { href: "/settings", title: t("Settings"), icon: "sliders", scope: "admin" },
];

const PAGES: Record<string, ComponentType<{ id: string }>> = {
  "/": Workspace,
  "/account": AccountPage,
  "/calls/ID": CallPage,
  "/campaigns": CampaignsPage,
  "/campaigns/ID": CampaignPage,
  "/cases": CasesPage,
  "/cases/ID": CasePage,
  "/contacts": ContactsPage,
  "/contacts/ID": ContactPage,
  "/conversations": ConversationsPage,
  "/conversations/ID": ConversationPage,
  "/knowledge": KnowledgePage,
  "/knowledge/ID": ArticlePage,
  "/live": LivePage,
  "/privacy": PrivacyPage,
  "/privacy/ID": PrivacyPage,
  "/quality": QualityPage,
  "/quality/ID": EvaluationPage,
  "/reports": ReportsPage,
  "/settings": SettingsPage,
  "/settings/ID": SettingsPage,
  "/workforce": WorkforcePage,
  "/workforce/ID": WorkforcePage,
};

const notice = new Store("");

function Route({ path }: { path: string }) {
  const [error] = useErrorBoundary();
  const [, section, id = ""] = path.split("/");
  const Found = PAGES[id ? `/${section}/ID` : `/${section}`];
  if (Found && !error) return <Found id={id} />;
  const title = error ? t("This could not be loaded") : t("Not found");
  return (
    <Page title={title}>
      <Empty icon="alert" title={error ? `${error}` : title} />
    </Page>
  );
}

function Rail({ path, name }: { path: string; name: string }) {
  const current = (href: string) => (href === `/${path.split("/")[1]}` ? "page" : undefined);
  return (
    <nav class="rail" aria-label={t("Pages")}>
      <Logo />
      {SECTIONS.filter(({ scope }) => can(scope)).map(({ href, title, icon }) => (
        <a key={href} href={href} title={title} aria-label={title} aria-current={current(href)}>
          <Icon name={icon} />
        </a>
      ))}
      <a class="own" href="/account" title={t("Account")} aria-current={current("/account")}>
        <span class="avatar busy">{initials(name)}</span>
        <span class="hidden">{t("Account")}</span>
      </a>
    </nav>
  );
}

/** Shows the workspace when a call rings or a conversation is offered, unless a form is open. */
function ScreenPop() {
  const offer = useAgent()?.state?.items.find(({ state }) => state === "offered")?.ticket;
  useLayoutEffect(() => {
    const isEditing =
      dialog.value || document.querySelector(".editor, textarea:focus:not(:placeholder-shown)");
    if (offer && location.pathname !== "/" && !isEditing) navigate("/");
    // The customer may be on the screen already, with the cards of an earlier call.
    if (offer) refreshMatching("/cards/");
  }, [offer]);
  return null;
}

function Shell({ name }: { name: string }) {
  const wanted = useStore(address).pathname;
  const home = SECTIONS.find(({ scope }) => can(scope))?.href ?? "/account";
  const path = wanted === "/" ? home : wanted;
  useLayoutEffect(() => closeDialog, [path]);
  return (
    <div class="desk">
      <Rail path={path} name={name} />
      <Route key={path} path={path} />
      {can("phone") && <Softphone />}
      <ScreenPop />
      <OpenDialog />
    </div>
  );
}

function App() {
  const user = useStore(me)?.user;
  const text = useStore(notice);
  if (user) return <Shell name={user.name} />;
  if (me.value === null) return <Login notice={text} />;
  return (
    <main class="login">
      <h1 class="row muted">
        <Logo />
        {text || t("Connecting")}
      </h1>
    </main>
  );
}

/** Redeems the login link in the address, if there is one, and finds out who is logged in. */
async function start() {
  const hash = new URLSearchParams(location.hash.slice(1));
  const secret = hash.get("login");
  if (secret || hash.has("refused")) history.replaceState(null, "", location.pathname);
  let refusal = hash.has("refused") ? t("The login was refused. The log of desk says why.") : "";
  let isRedeemed = false;
  for (;;) {
    try {
      if (secret && !isRedeemed && !refusal) await request("POST /auth/link", {}, { secret });
      isRedeemed = Boolean(secret) && !refusal;
      await loadMe();
      break;
    } catch (error) {
      const { reason, message } = asProblem(error);
      if (reason === "NO_IDENTITY") break;
      if (reason === "BAD_LINK") refusal = t("This link was already used, or has expired.");
      else {
        notice.set(message);
        await sleep(RETRY_MS);
      }
    }
  }
  notice.set(refusal);
  const user = me.value?.user;
  if (isRedeemed && user && !user.uses_sso && !hash.has("no-password"))
    setTimeout(() => dialog.set(<PasswordDialog />), 100);
}

// A link that is pasted into an open tab changes only the fragment.
addEventListener("hashchange", () => location.hash.startsWith("#login=") && start());
applyTheme();
followLinks();
followChanges();
render(<App />, document.body);
runPhone();
start();
