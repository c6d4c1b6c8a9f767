// A minimal page for an agent: it reads its settings, and passes clicks to voxmesh.js.
import { Agent, Phone, type TransferTarget } from "voxmesh";
import { isLocal } from "./link";
import { current, element, render, type View } from "./view";

const STORAGE_KEY = "voxmesh-example";
const OWN_NODE = `${location.origin.replace(/^http/, "ws")}/centre/v1`;

const view: View = { urls: { pop: [], centre: [] } };
const signInForm = element<HTMLFormElement>("sign-in-form");
const autoAnswer = element<HTMLInputElement>("auto-answer");
const speaker = element<HTMLAudioElement>("speaker");
let settings = new URLSearchParams(sessionStorage.getItem(STORAGE_KEY) ?? "");

/** Runs an action of the user, and shows its error until the next action. */
async function act(action: () => unknown): Promise<void> {
  view.error = undefined;
  try {
    await action();
  } catch (error) {
    view.error = error as Error;
  }
  render(view);
}

function field(form: HTMLFormElement, name: string): HTMLInputElement {
  return form.elements.namedItem(name) as HTMLInputElement;
}

function onClick(id: string, action: (shown: ReturnType<typeof current>) => unknown): void {
  element(id).addEventListener("click", () => act(() => action(current(view.agent))));
}

function onSubmit(id: string, action: (value: (name: string) => string) => unknown): void {
  const form = element<HTMLFormElement>(id);
  form.addEventListener("submit", (event) => {
    event.preventDefault();
    void act(() => action((name) => field(form, name).value.trim()));
  });
}

function disconnect(): void {
  view.agent?.close();
  view.agent?.phone?.close();
  view.agent = undefined;
}

function iceServers(): RTCIceServer[] {
  try {
    const servers = JSON.parse(settings.get("ice") ?? "[]");
    if (servers.length !== 0) new RTCPeerConnection({ iceServers: servers }).close();
    return servers;
  } catch {
    throw new Error('"ice" in the link must be a JSON list of ICE servers.');
  }
}

/** Shows the servers of some settings in the form, and returns them. */
function fillForm(shown: URLSearchParams, token: string): View["urls"] {
  const pop = shown.getAll("pop");
  const centre = shown.has("centre") ? shown.getAll("centre") : [OWN_NODE];
  field(signInForm, "token").value = token;
  field(signInForm, "pop").value = pop.join(" ");
  field(signInForm, "centre").value = centre.join(" ");
  return { pop, centre };
}

function connect(): void {
  const token = settings.get("token");
  const { pop: pops, centre: nodes } = fillForm(settings, "");
  const isSameServers = JSON.stringify(view.urls) === JSON.stringify({ pop: pops, centre: nodes });
  view.urls = { pop: pops, centre: nodes };
  autoAnswer.checked = settings.get("auto") === "1";
  if (!token) return;
  if (view.agent && isSameServers && current(view.agent).call) {
    view.agent.login.setToken(token);
  } else {
    disconnect();
    // Without POPs the agent's calls ring on the phone that the token names.
    const options = { token, pops, iceServers: iceServers(), speaker };
    const phone = pops.length ? new Phone(options) : undefined;
    try {
      const login = phone ? { phone } : { token };
      view.agent = new Agent({ ...login, nodes, autoAnswer: autoAnswer.checked });
      if (!phone && !view.agent.login.claims.phone) {
        throw new Error("Enter at least one POP, or use a token that names a phone.");
      }
    } catch (error) {
      phone?.close();
      disconnect();
      throw error;
    }
    view.agent.addEventListener("change", handleChange);
  }
  sessionStorage.setItem(STORAGE_KEY, settings.toString());
}

function handleChange(): void {
  const { call, item } = current(view.agent);
  if (!call && !item) {
    view.panel = undefined;
    element<HTMLFormElement>("wrap-up").reset();
  }
  render(view);
}

/** Takes the settings out of the address bar, where the token could be seen or copied. */
function readLink(): void {
  const link = location.hash.length > 1 ? new URLSearchParams(location.hash.slice(1)) : undefined;
  history.replaceState(null, "", location.pathname + location.search);
  view.link = link && !isLocal(link, OWN_NODE) ? link : undefined;
  if (link && !view.link) settings = link;
  void act(() => (view.link ? fillForm(view.link, view.link.get("token") ?? "") : connect()));
}

function togglePanel(panel: View["panel"]): void {
  view.panel = view.panel === panel ? undefined : panel;
}

onSubmit("sign-in-form", (value) => {
  settings = view.link ?? settings;
  view.link = undefined;
  settings.set("token", value("token"));
  for (const name of ["pop", "centre"]) {
    settings.delete(name);
    for (const url of value(name).match(/\S+/g) ?? []) settings.append(name, url);
  }
  connect();
});
onClick("sign-out", async ({ call }) => {
  if (call) throw new Error("End the call before you sign out.");
  if (view.agent?.isConnected) await view.agent.setStatus("offline").catch(() => {});
  settings.delete("token");
  sessionStorage.setItem(STORAGE_KEY, settings.toString());
  disconnect();
});
autoAnswer.addEventListener("change", () => {
  if (view.agent) view.agent.autoAnswer = autoAnswer.checked;
  settings.set("auto", autoAnswer.checked ? "1" : "0");
  sessionStorage.setItem(STORAGE_KEY, settings.toString());
});
for (const button of element("statuses").querySelectorAll("button")) {
  const status = button.value as "available" | "away" | "offline";
  button.addEventListener("click", () => act(() => view.agent?.setStatus(status)));
}
for (const digit of "123456789*0#") {
  const button = element("keypad").appendChild(document.createElement("button"));
  button.className = "button large";
  button.textContent = digit;
  button.addEventListener("click", () => act(() => current(view.agent).call?.sendDigits(digit)));
}
addEventListener("keydown", ({ key, target, ctrlKey, metaKey, altKey }) => {
  if (view.panel !== "keypad" || ctrlKey || metaKey || altKey) return;
  if (target instanceof HTMLInputElement || !/^[\d*#]$/.test(key)) return;
  void act(() => current(view.agent).call?.sendDigits(key));
});
onClick("microphone", () => view.agent?.phone?.openMicrophone());
onClick("answer", ({ call, item }) => (item ? view.agent?.accept(item.ticket) : call?.answer()));
onClick("decline", ({ call, item }) =>
  item && view.agent?.isConnected ? view.agent.decline(item.ticket) : call?.hangUp(),
);
onClick("mute", ({ call }) => call?.mute(!call.isMuted));
onClick("hold", ({ call, item }) =>
  item && !call?.isHeld
    ? view.agent?.hold(item.ticket, item.state !== "held")
    : call?.hold(!call.isHeld),
);
onClick("show-keypad", () => togglePanel("keypad"));
onClick("show-transfer", () => togglePanel("transfer"));
onClick("hang-up", ({ call, item }) => (item ? view.agent?.end(item.ticket) : call?.hangUp()));
onSubmit("transfer", (value) => {
  const { item } = current(view.agent);
  const to = { [value("kind")]: value("target") } as TransferTarget;
  return item && view.agent?.transfer(item.ticket, to);
});
onSubmit("wrap-up", (value) => {
  const { item } = current(view.agent);
  return item && view.agent?.done(item.ticket, value("code") || undefined);
});
addEventListener("hashchange", readLink);
setInterval(() => render(view), 500);
readLink();
