import { render } from "preact";
import { useLayoutEffect } from "preact/hooks";
import { applyTheme, closeDialog, dialog, Logo, OpenDialog, Store, useStore } from "ui";
import { asProblem, sleep } from "ui/query";
import { address, followLinks, navigate } from "ui/router";
import { campaigns } from "./features/campaigns/routes";
import { customer } from "./features/customer/routes";
import { Bell } from "./features/inbox/bell";
import { inbox } from "./features/inbox/routes";
import { knowledge } from "./features/knowledge/routes";
import { live } from "./features/live/routes";
import { privacy } from "./features/privacy/routes";
import { calls, quality } from "./features/quality/routes";
import { reports } from "./features/reports/routes";
import { SearchBox } from "./features/search/box";
import { search } from "./features/search/routes";
import { bot, start as checklist, hours, menus, settings } from "./features/settings/routes";
import { shifts, workforce } from "./features/workforce/routes";
import { askToLogOut } from "./features/workspace/logout";
import { Softphone } from "./features/workspace/softphone";
import { DialButton, StatusMenu } from "./features/workspace/status";
import { isTestCaller, TestCaller } from "./features/workspace/test-call";
import { AccountPage, PasswordDialog } from "./platform/access/account";
import { type Link, LinkLogin, Login, TotpSetup } from "./platform/access/login";
import { can, loadMe, me, request, type Schemas } from "./platform/api";
import { Boundary } from "./platform/boundary";
import { t } from "./platform/language";
import { lazyPages } from "./platform/lazy";
import { displayNames, NameLoader } from "./platform/names";
import { Sidebar } from "./platform/navigation";
import { showError } from "./platform/page";
import type { Routes, Section } from "./platform/routes";
import { followChanges } from "./platform/stream";
import { cases } from "./records/cases/routes";
import { contacts } from "./records/contacts/routes";
import { runPhone } from "./records/tickets/phone";
import { runSupervision } from "./records/tickets/supervision";

const RETRY_MS = 2000;

/** In the order of the navigation. Of two pages with one path, the later one is shown. */
const ROUTES: Routes[] = [
  inbox,
  search,
  cases,
  contacts,
  customer,
  knowledge,
  shifts,
  live,
  reports,
  calls,
  quality,
  workforce,
  campaigns,
  bot,
  hours,
  checklist,
  menus,
  privacy,
  settings,
  { pages: { "/account": () => <AccountPage onLogOut={askToLogOut} /> } },
];
const SECTIONS = ROUTES.flatMap(({ section }) => section ?? []);

const notice = new Store("");
/** The login link in the address, until the user has decided on it. */
const link = new Store<(Link & { asksForPassword: boolean }) | undefined>(undefined);
const isStarting = new Store(true);
let offersPassword = false;

const LazyPage = lazyPages(() => import("./admin"));

function Route({ path }: { path: string }) {
  const [, section, id = ""] = path.split("/");
  const pattern = id ? `/${section}/ID` : `/${section}`;
  const routes =
    ROUTES.find(({ pages }) => pages?.[pattern]) ??
    ROUTES.find((routes) => routes.section?.href === `/${section}`);
  const Found = routes?.pages?.[pattern];
  return (
    <div class="panes">
      <Boundary key={routes?.isOnePage ? routes.section?.href : path} fallback={showError}>
        {Found ? <Found id={id} /> : <LazyPage pattern={pattern} id={id} />}
      </Boundary>
    </div>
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

/** An agent begins in the inbox, and a supervisor who takes no calls in Live. */
function homeOf(sections: Section[]) {
  if (!can("phone") && can("supervise")) return "/live";
  return sections[0]?.href ?? "/account";
}

function Shell({ user }: { user: Schemas["User"] }) {
  const wanted = useStore(address).pathname;
  const sections = SECTIONS.filter(
    (it) => can(it.scope) && !(it.needsAllQueues && user.is_confined),
  );
  const path = wanted === "/" ? homeOf(sections) : wanted;
  useLayoutEffect(() => closeDialog, [path]);
  useLayoutEffect(() => {
    if (offersPassword && !user.uses_sso) setTimeout(() => dialog.set(<PasswordDialog />), 100);
    offersPassword = false;
  }, []);
  const tools = (
    <>
      <Boundary>{can("conversations") && <Bell />}</Boundary>
      <DialButton />
    </>
  );
  return (
    <>
      <Sidebar
        path={path}
        sections={sections}
        tools={tools}
        search={can("contacts") && <SearchBox />}
        user={<StatusMenu user={user} />}
      />
      <Route path={path} />
    </>
  );
}

/** A new administrator begins with the checklist, unless somebody has hidden it. */
async function openChecklist() {
  if (!can("admin") || location.pathname !== "/") return;
  const setup = await request("GET /v1/setup", {}).catch(() => undefined);
  if (setup && !setup.choices.is_hidden) navigate("/start");
}

function Session() {
  const user = useStore(me)?.user;
  const text = useStore(notice);
  const offered = useStore(link);
  const endLink = async (isRedeemed: boolean) => {
    offersPassword = isRedeemed && Boolean(offered?.asksForPassword);
    if (offersPassword) await openChecklist();
    link.set(undefined);
  };
  if (!useStore(isStarting)) {
    if (offered) return <LinkLogin key={offered.secret} link={offered} onEnd={endLink} />;
    if (!user) return <Login key={text} notice={text} />;
    if (me.value?.needs_totp) return <TotpSetup email={user.email} />;
    return isTestCaller ? <TestCaller /> : <Shell key={user.id} user={user} />;
  }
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
function App() {
  useStore(displayNames);
  return (
    <div class="desk">
      <NameLoader />
      <Boundary fallback={showError}>
        <Session />
      </Boundary>
      {!isTestCaller && <Softphone />}
      <Boundary fallback={(_, retry) => <DialogFailure retry={retry} />}>
        <OpenDialog />
      </Boundary>
    </div>
  );
}

/** Reads the login link in the address, if there is one, and finds out who is logged in. */
async function start() {
  const hash = new URLSearchParams(location.hash.slice(1));
  const secret = hash.get("login");
  if (secret || hash.has("refused")) history.replaceState(null, "", location.pathname);
  let refusal = hash.has("refused") ? t("The login was refused. The log of desk says why.") : "";
  let preview: Schemas["LinkPreview"] | undefined;
  for (;;) {
    try {
      if (secret && !refusal) preview = await request("POST /auth/link-previews", {}, { secret });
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
  if (secret && preview)
    link.set({ ...preview, secret, asksForPassword: !hash.has("no-password") });
  isStarting.set(false);
}

// A link that is pasted into an open tab changes only the fragment.
addEventListener("hashchange", () => location.hash.startsWith("#login=") && start());
applyTheme();
followLinks();
render(<App />, document.body);
if (!isTestCaller) {
  followChanges();
  runPhone();
  runSupervision();
}
start();
