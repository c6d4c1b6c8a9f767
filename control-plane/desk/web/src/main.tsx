import { render } from "preact";
import { useLayoutEffect } from "preact/hooks";
import {
  applyTheme,
  Button,
  closeDialog,
  dialog,
  Empty,
  Icon,
  Logo,
  OpenDialog,
  Store,
  useStore,
} from "ui";
import { asProblem, sleep } from "ui/query";
import { address, followLinks, navigate } from "ui/router";
import { campaigns } from "./features/campaigns/routes";
import { customer } from "./features/customer/routes";
import { knowledge } from "./features/knowledge/routes";
import { live } from "./features/live/routes";
import { privacy } from "./features/privacy/routes";
import { quality } from "./features/quality/routes";
import { reports } from "./features/reports/routes";
import { settings } from "./features/settings/routes";
import { OwnShifts } from "./features/workforce/roster";
import { workforce } from "./features/workforce/routes";
import { finishWork, isInCall } from "./features/workspace/logout";
import { workspace } from "./features/workspace/routes";
import { Softphone } from "./features/workspace/softphone";
import { isTestCaller, TestCaller } from "./features/workspace/test-call";
import { AccountPage, Login, PasswordDialog } from "./platform/access/account";
import { can, followChanges, loadMe, me, refreshOperations, request } from "./platform/api";
import { Boundary } from "./platform/boundary";
import { initials } from "./platform/format";
import { t } from "./platform/language";
import { Page } from "./platform/page";
import type { Routes } from "./platform/routes";
import { cases } from "./records/cases/routes";
import { contacts } from "./records/contacts/routes";
import { conversations } from "./records/conversations/routes";
import { runPhone, useAgent } from "./records/tickets/phone";

const RETRY_MS = 2000;

const Account = () => (
  <AccountPage
    logoutWarning={isInCall(useAgent()) ? t("Logging out ends your call.") : undefined}
    beforeLogout={finishWork}
  >
    {can("phone") && <OwnShifts />}
  </AccountPage>
);

/** In the order of the rail. */
const ROUTES: Routes[] = [
  workspace,
  conversations,
  cases,
  live,
  contacts,
  customer,
  knowledge,
  quality,
  campaigns,
  workforce,
  reports,
  privacy,
  settings,
  { pages: { "/account": Account } },
];
const SECTIONS = ROUTES.flatMap(({ section }) => section ?? []);
const PAGES = Object.fromEntries(ROUTES.flatMap(({ pages }) => Object.entries(pages)));

const notice = new Store("");

function showError(error: unknown, retry: () => void) {
  const title = t("This could not be loaded");
  return (
    <Page title={title}>
      <Empty icon="alert" title={`${error}`}>
        <Button onClick={retry}>{t("Try again")}</Button>
      </Empty>
    </Page>
  );
}

function Route({ path }: { path: string }) {
  const [, section, id = ""] = path.split("/");
  const Found = PAGES[id ? `/${section}/ID` : `/${section}`];
  if (Found) return <Found id={id} />;
  return (
    <Page title={t("Not found")}>
      <Empty icon="alert" title={t("Not found")} />
    </Page>
  );
}

/** A dialog that fails is closed, or it would block the phone's buttons. */
function DialogFailure({ retry }: { retry: () => void }) {
  useLayoutEffect(() => {
    closeDialog();
    retry();
  });
  return null;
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
    if (offer) refreshOperations("GET /v1/contacts/{id}/cards/{connector}");
  }, [offer]);
  return null;
}

function Shell({ name }: { name: string }) {
  const wanted = useStore(address).pathname;
  const home = SECTIONS.find(({ scope }) => can(scope))?.href ?? "/account";
  const path = wanted === "/" ? home : wanted;
  useLayoutEffect(() => closeDialog, [path]);
  return (
    <>
      <Rail path={path} name={name} />
      <Boundary key={path} fallback={showError}>
        <Route path={path} />
      </Boundary>
      <ScreenPop />
    </>
  );
}

function Session() {
  const user = useStore(me)?.user;
  const text = useStore(notice);
  if (user) return isTestCaller ? <TestCaller /> : <Shell name={user.name} />;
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

/** The phone is outside of all that can fail or go away, so a call always has its controls. */
const App = () => (
  <div class="desk">
    <Boundary fallback={showError}>
      <Session />
    </Boundary>
    {!isTestCaller && <Softphone />}
    <Boundary fallback={(_, retry) => <DialogFailure retry={retry} />}>
      <OpenDialog />
    </Boundary>
  </div>
);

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
render(<App />, document.body);
if (!isTestCaller) {
  followChanges();
  runPhone();
}
start();
