// Shows the state. Text from callers and servers only ever goes into `textContent`.

import { ring } from "ui/ring";
import type { Agent, Call, Item, VoxmeshError } from "voxmesh";

export interface View {
  agent?: Agent;
  /** The error of the user's last action. */
  error?: Error;
  /** The settings of a link that the user has yet to accept. */
  link?: URLSearchParams;
  panel?: "keypad" | "transfer";
  /** The URLs of POPs and of nodes. */
  urls: { pop: string[]; centre: string[] };
}

const STAGES = {
  offered: ["Incoming call", "busy"],
  active: ["On a call", "ok"],
  held: ["On hold", "warn"],
  recovering: ["Reconnecting the call", "warn"],
  unconfirmed: ["Checking the call", "warn"],
  wrap_up: ["Wrap-up", "idle"],
} as const;

const REASONS: Record<string, string> = {
  missed: "You missed two calls in a row.",
  no_phone: "Your phone could not be reached.",
  no_microphone: "Your microphone did not work.",
  disconnected: "You were disconnected for too long.",
};

export function element<T extends HTMLElement = HTMLButtonElement>(id: string): T {
  return document.getElementById(id) as T;
}

function show(id: string, isShown: unknown): void {
  element(id).hidden = !isShown;
}

/** Leaves equal text alone, so that screen readers do not repeat it. */
function setText(id: string, text: string): void {
  if (element(id).textContent !== text) element(id).textContent = text;
}

function duration(ms: number): string {
  const seconds = Math.max(0, Math.round(ms / 1_000));
  return `${Math.floor(seconds / 60)}:${String(seconds % 60).padStart(2, "0")}`;
}

/** Returns the call to show. One from `<Dial><Client>` has no item, and a wrap-up has no call. */
export function current(agent?: Agent): { call?: Call; item?: Item } {
  const call = agent?.phone?.call?.state === "ended" ? undefined : agent?.phone?.call;
  const items = agent?.state?.items.filter(({ channel }) => channel === "voice") ?? [];
  return { call, item: call ? items.find(({ ticket }) => ticket === call.ticket) : items[0] };
}

function stageOf(call?: Call, item?: Item): Item["state"] | undefined {
  if (!call) return item?.state;
  if (call.state === "ringing") return "offered";
  return call.isHeld || item?.state === "held" ? "held" : "active";
}

function renderProblem({ agent, error, link, urls }: View): void {
  const problem = (error ?? agent?.phone?.error ?? agent?.error) as VoxmeshError | undefined;
  show("problem", problem);
  setText("problem-text", problem?.message ?? "");
  show("microphone", problem?.code === "no_microphone");
  const failed = problem === agent?.phone?.error ? urls.pop : urls.centre;
  const secure = problem?.code === "unreachable" && failed.find((url) => url.startsWith("wss:"));
  show("certificate", secure);
  if (secure) element<HTMLAnchorElement>("certificate").href = `https://${new URL(secure).host}/`;
  show("other-tab", agent?.phone?.state === "other_tab");
  const isRefused = (agent?.phone?.error ?? agent?.error)?.code.startsWith("token_");
  show("sign-in", !agent || link || isRefused);
  show("link-note", link);
}

function renderHeader(agent?: Agent): void {
  for (const id of ["user", "connection", "statuses", "sign-out"]) show(id, agent);
  show("auto", agent?.phone && agent.isConnected);
  if (!agent) return;
  setText("user", agent.login.claims.sub);
  const hasPhone = ["ready", "other_tab", undefined].includes(agent.phone?.state);
  const missing = agent.isConnected ? "Phone not connected" : "Not connected";
  const isConnected = agent.isConnected && hasPhone;
  setText("connection", isConnected ? "Connected" : missing);
  element("connection").className = `push status small ${isConnected ? "ok" : "warn"}`;
  for (const button of element("statuses").querySelectorAll("button")) {
    button.ariaPressed = String(button.value === agent.state?.status);
    button.disabled = !agent.state;
  }
}

function renderIdle(agent?: Agent): void {
  const { status, reason } = agent?.state ?? {};
  const isAvailable = status === "available";
  setText("idle-title", isAvailable ? "Waiting for a call" : `You are ${status}`);
  const why = reason ? (REASONS[reason] ?? `Reason: ${reason}.`) : "";
  const next = isAvailable ? "Keep this tab open." : `${why} Choose Available to take calls.`;
  setText("idle-text", next);
}

function renderDetails(item: Item | undefined, now: number): void {
  const isObject = item?.data instanceof Object;
  const data = isObject ? Object.entries(item.data as object) : [["Data", item?.data]];
  const rows = [
    ["Queue", item?.queue],
    ["Called", item?.to],
    ["Waiting", item?.state === "offered" ? duration(now - item.entered_at) : undefined],
    ["Language", item?.language],
    ...data,
  ].filter(([, value]) => value !== undefined && value !== null && value !== "");
  const texts = rows.flat().map((cell) => (typeof cell === "string" ? cell : JSON.stringify(cell)));
  // Cells are kept, so that selected text stays selected.
  const list = element("details");
  while (list.children.length > texts.length) list.lastElementChild?.remove();
  texts.forEach((text, index) => {
    const cell = list.children[index] ?? document.createElement(index % 2 ? "dd" : "dt");
    if (cell.textContent !== text) cell.textContent = text;
    if (!cell.parentNode) list.append(cell);
  });
}

function renderCall({ agent, panel }: View): void {
  const { call, item } = current(agent);
  const stage = stageOf(call, item);
  const isNewStage = element("call").dataset.stage !== (stage ?? "");
  element("call").dataset.stage = stage ?? "";
  show("call", stage);
  show("idle", !stage && agent?.state);
  ring(call?.state === "ringing");
  document.title = stage === "offered" ? "Incoming call" : "Voxmesh agent";
  if (!agent || !stage) return;
  const isTalking = stage === "active" || stage === "held";
  setText("call-state", STAGES[stage][0] + (call?.isMuted ? ", muted" : ""));
  element("call-state").className = `badge ${STAGES[stage][1]}`;
  const elapsed = item ? duration(agent.now() - item.since) : "";
  setText("timer", item?.until ? `${duration(item.until - agent.now())} left` : elapsed);
  setText("peer", item?.from || call?.peer || "Unknown caller");
  renderDetails(item, agent.now());
  show("offer", stage === "offered");
  show("controls", isTalking || stage === "recovering");
  show("keypad", isTalking && call && panel === "keypad");
  show("transfer", isTalking && item && panel === "transfer");
  show("wrap-up", stage === "wrap_up" || stage === "unconfirmed");
  element("mute").disabled = element("show-keypad").disabled = !call;
  element("hold").disabled = !isTalking;
  element("show-transfer").disabled = !isTalking || !item;
  element("mute").ariaPressed = String(call?.isMuted ?? false);
  element("hold").ariaPressed = String(stage === "held");
  element("show-keypad").ariaExpanded = String(panel === "keypad");
  element("show-transfer").ariaExpanded = String(panel === "transfer");
  // The button that had the focus is gone. No button takes it, so a stray key does nothing.
  const hasFocus = document.activeElement?.closest("#call :not([hidden])")?.checkVisibility();
  if (isNewStage && !hasFocus) element("call").focus();
}

export function render(view: View): void {
  renderProblem(view);
  renderHeader(view.agent);
  renderIdle(view.agent);
  renderCall(view);
}
