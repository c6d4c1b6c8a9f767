// The supervisor's phone, which outlasts the pages. It opens, and with it the microphone, for a monitored call.
// After a take-over, its socket controls the call as an agent's does.
import { Store, useStore } from "ui";
import { sleep } from "ui/query";
import { navigate } from "ui/router";
import { Agent, type Item, type Message, type MonitorMode, Phone } from "voxmesh";
import { can, me, userOf } from "../../platform/api";
import { t } from "../../platform/language";
import { waitUntil } from "../../platform/wait";
import { chosenDevices, createOutput, listDevices } from "./audio";
import { requestLogin, sockets, updateSockets } from "./hosts";
import { command, currentAgent, liveCallOf, onAgentChange, useAgent } from "./phone";

const CONNECT_TIMEOUT_MS = 10_000;
const RETRY_MS = 2000;
/** The router sends no state to a supervisor who has no call. */
const RESUME_TIMEOUT_MS = 3000;
/** The reason with which a supervisor who is also an agent is away meanwhile. */
const MONITORING = "monitoring";
/** Set while the phone is open, so that a reloaded page recovers a call that it had taken over. */
const OPEN_KEY = "supervising";

export interface Monitoring {
  agent: string;
  item: Item;
  mode: MonitorMode;
}

const speaker = createOutput("monitor", "speaker");
const supervisor = new Store<Agent | undefined>(undefined);
const monitoring = new Store<Monitoring | undefined>(undefined);
/** While either is set, the phone stays open without a call. */
let isOpening = false;
let isResuming = false;
let connecting: Promise<Agent> | undefined;
/** The agent's status is to return once the phone has closed. */
let mustResume = false;
/** The last call that the user has placed or answered as an agent. */
let ownCallId: string | undefined;

export const useSupervisor = () => useStore(supervisor);
export const useMonitoring = () => useStore(monitoring);

const hasItems = (socket?: Agent) => Boolean(socket?.state?.items.length);

/** Returns the supervisor while a call is taken over or wrapped up, and otherwise the agent. */
export const callAgent = () =>
  hasItems(supervisor.value) && !liveCallOf(currentAgent()) ? supervisor.value : currentAgent();

export function useCallAgent() {
  useAgent();
  useSupervisor();
  return callAgent();
}

/** Returns the agent's items and those taken over, or nothing until the router has sent any state. */
export function ownItems(): Item[] | undefined {
  const states = [currentAgent(), supervisor.value].flatMap((socket) => socket?.state ?? []);
  return states.length > 0 ? states.flatMap((state) => state.items) : undefined;
}

export function onItemsChange(listener: () => void) {
  onAgentChange(listener);
  supervisor.listeners.add(listener);
}

function resumeAgent() {
  const own = currentAgent();
  if (!mustResume || !own?.state || supervisor.value) return;
  // A direct call restores the status that it has found.
  if (liveCallOf(own) || own.state.reason === "direct_call") return;
  mustResume = false;
  if (own.state.reason === MONITORING) own.setStatus("available").catch(() => {});
}

/** Both phones use one microphone, so the monitored call would hear the user's own. */
function yieldToOwnCall() {
  const call = liveCallOf(currentAgent());
  if (!call || call.state === "ringing" || call.id === ownCallId) return;
  ownCallId = call.id;
  if (monitoring.value) stopMonitoring();
  const socket = supervisor.value;
  const item = socket?.state?.items.find(({ state }) => state === "active");
  if (socket && item) command(socket.hold(item.ticket, true));
}

function close() {
  const socket = supervisor.value;
  supervisor.set(undefined);
  monitoring.set(undefined);
  sessionStorage.removeItem(OPEN_KEY);
  socket?.close();
  socket?.phone?.close();
  mustResume = true;
  resumeAgent();
}

/** A call that was taken over goes on. */
export function stopMonitoring() {
  if (!hasItems(supervisor.value)) return close();
  if (monitoring.value) supervisor.value?.callOf(monitoring.value.item.ticket)?.hangUp();
  monitoring.set(undefined);
}

function settle() {
  const socket = supervisor.value;
  const ticket = monitoring.value?.item.ticket;
  if (!socket || isOpening || isResuming) return;
  if (ticket && !socket.callOf(ticket)) {
    monitoring.set(undefined);
    const isTakenOver = socket.state?.items.some(({ taken_over }) => taken_over === ticket);
    if (isTakenOver) navigate(can("phone") ? "/" : "/inbox");
  }
  const isOwn = can("supervise") && userOf(socket.login.claims.sub) === me.value?.user?.id;
  // The next user of this page must not monitor in the name of the last one.
  if (!liveCallOf(socket) && !(isOwn && hasItems(socket))) close();
}

const watchAgent = (socket: Agent) =>
  monitoring.value && socket.send("watch", { agents: [monitoring.value.agent] }).catch(() => {});

function followItem(socket: Agent, message: Message) {
  const old = monitoring.value;
  if (message.type !== "agents" || !old) return;
  const items = message.agents.flatMap((agent) => agent.items);
  const item = items.find(({ ticket, state }) => ticket === old.item.ticket && state !== "wrap_up");
  if (!item) return;
  const mode = item.monitors.find((one) => one.supervisor === socket.login.claims.sub)?.mode;
  const isMode = mode && mode !== "off" && mode !== "take_over";
  monitoring.set({ ...old, item, mode: isMode && !isOpening ? mode : old.mode });
}

async function connect(): Promise<Agent> {
  const { token, pops, centre, ice_servers } = await requestLogin("supervision");
  const phone = new Phone({
    token,
    renewToken: async () => (await requestLogin("supervision")).token,
    pops,
    iceServers: ice_servers,
    speaker,
    microphoneId: chosenDevices.value.microphone.id,
  });
  const socket = new Agent({ phone, nodes: centre, autoAnswer: true });
  let wasConnected = false;
  socket.addEventListener("change", () => {
    if (socket.isConnected && !wasConnected) watchAgent(socket);
    wasConnected = socket.isConnected;
    supervisor.set(socket);
    settle();
  });
  socket.addEventListener("message", (event) => followItem(socket, (event as MessageEvent).data));
  sessionStorage.setItem(OPEN_KEY, "true");
  supervisor.set(socket);
  return socket;
}

async function openPhone(): Promise<Agent> {
  if (supervisor.value) return supervisor.value;
  connecting ??= connect().finally(() => (connecting = undefined));
  return connecting;
}

async function resumePhone() {
  isResuming = true;
  try {
    const socket = await openPhone();
    await waitUntil(() => socket.state || monitoring.value, RESUME_TIMEOUT_MS);
  } finally {
    isResuming = false;
    settle();
  }
}

async function withPhone(use: (socket: Agent) => Promise<unknown>) {
  if (isOpening) return;
  isOpening = true;
  try {
    await use(await openPhone());
  } finally {
    isOpening = false;
    settle();
  }
}

/** In a call's first second, the router may not know yet whether its customer is a minor. */
const listen = (socket: Agent, ticket: string) =>
  socket.monitor(ticket, "listen").catch(async (error) => {
    if (error.code !== "unavailable") throw error;
    await sleep(RETRY_MS);
    if (monitoring.value) await socket.monitor(ticket, "listen");
  });

/** Listens to an agent's call, in place of any other that is monitored. */
export async function startMonitoring(agent: string, item: Item) {
  const own = currentAgent();
  if (liveCallOf(own) || (liveCallOf(supervisor.value) && !monitoring.value))
    throw new Error(t("Finish your own call first."));
  await withPhone(async (socket) => {
    const { phone } = socket;
    monitoring.set({ agent, item, mode: "listen" });
    const isStopped = () => !monitoring.value;
    const isSettled = () =>
      phone?.state === "ready" || phone?.otherTab || phone?.error?.code === "no_microphone";
    await waitUntil(() => isSettled() || isStopped(), CONNECT_TIMEOUT_MS);
    if (isStopped()) return;
    if (phone?.otherTab) throw new Error(t("You are monitoring a call in another tab."));
    if (phone?.state !== "ready") throw phone?.error ?? new Error(t("The phone did not connect."));
    // A reloaded page may be recovering a call that it had taken over.
    if (socket.state?.items.some(({ state }) => state !== "wrap_up"))
      throw new Error(t("Finish your own call first."));
    listDevices();
    // The phone takes one call, and the mesh may still have the one from before a reload.
    phone.call?.hangUp();
    await socket.monitor(item.ticket, "off");
    await listen(socket, item.ticket);
    watchAgent(socket);
    if (own?.state?.status === "available") own.setStatus("away", MONITORING).catch(() => {});
    await waitUntil(() => socket.callOf(item.ticket) || isStopped(), CONNECT_TIMEOUT_MS);
    if (!socket.callOf(item.ticket) && !isStopped())
      throw new Error(t("The phone did not connect."));
  });
}

export async function changeMode(socket: Agent, { item }: Monitoring, mode: MonitorMode) {
  await socket.monitor(item.ticket, mode);
  if (monitoring.value) monitoring.set({ ...monitoring.value, mode });
}

export function runSupervision() {
  addEventListener("beforeunload", (event) => {
    if (hasItems(supervisor.value) && liveCallOf(supervisor.value)) event.preventDefault();
  });
  chosenDevices.listeners.add(() =>
    supervisor.value?.phone?.setMicrophone(chosenDevices.value.microphone.id).catch(() => {}),
  );
  sockets.listeners.add(() => updateSockets(supervisor.value));
  onAgentChange(yieldToOwnCall);
  onAgentChange(resumeAgent);
  me.listeners.add(() => {
    if (supervisor.value) {
      if (!can("supervise")) stopMonitoring();
      settle();
    } else if (can("supervise") && sessionStorage.getItem(OPEN_KEY) && !isResuming) {
      resumePhone().catch(() => {});
    }
  });
}
