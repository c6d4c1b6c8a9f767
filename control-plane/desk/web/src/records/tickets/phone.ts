// The agent's phone and status, which outlast the pages.
import { Store, useStore } from "ui";
import { sleep } from "ui/query";
import { Agent, type CallControls, type Item, type Message, Phone } from "voxmesh";
import { can, me, onUserChange, request } from "../../platform/api";
import { chosenDevices, listDevices, ring, ringBack, speaker } from "./audio";
import { followAvailability } from "./availability";
import { describeEmergencyFailure, isEmergency } from "./emergency";
import { failureOfDirectCall, failureOfItems } from "./failures";
import { requestLogin, sockets, updateSockets } from "./hosts";
import { isCall, isOffer } from "./items";
import { describeError, describeFailure } from "./names";
import { notifyOfOffers } from "./notifications";
import { type Action, INITIAL, reduce, type State } from "./state";

const RETRY_MS = 3000;
const WAITING_INTERVAL_MS = 2000;
/** Stored, so that a reloaded page and a new tab know when a direct call began. */
const ANSWERED_KEY = "answered";

function loadState(): State {
  const [id, at] = localStorage.getItem(ANSWERED_KEY)?.split(" ") ?? [];
  return { ...INITIAL, answered: id ? { id, at: Number(at) } : undefined };
}

const agent = new Store<Agent | undefined>(undefined);
const state = new Store(loadState());
export const useAgent = () => useStore(agent);
export const currentAgent = () => agent.value;
export const onAgentChange = (listener: () => void) => agent.listeners.add(listener);
export const usePhoneState = () => useStore(state);

export function dispatch(action: Action) {
  const next = reduce(state.value, action);
  if (next.answered && next.answered !== state.value.answered)
    localStorage.setItem(ANSWERED_KEY, `${next.answered.id} ${next.answered.at}`);
  state.set(next);
}

const showRefusal = (message: string) => dispatch({ type: "refusal", message });
onUserChange(() => state.set(INITIAL));

const lastCallOf = (own?: Agent) => (own?.phone?.otherTab ?? own?.phone)?.call;

/** Returns the call that rings or lasts, in whichever tab has the phone. */
export function liveCallOf(own?: Agent): CallControls | undefined {
  const call = lastCallOf(own);
  return call?.state === "ended" ? undefined : call;
}

/** An idle agent leaves only when no ringing call of a campaign counts on that. Without desk, it is at once. */
export async function awaitBreak(own: Agent) {
  if (own.state?.status !== "available" || own.state.items.some(isCall)) return;
  await request("POST /v1/me/break", {}).catch(() => {});
}

export function command(sent: Promise<unknown>) {
  showRefusal("");
  sent.catch((error) => showRefusal(describeError(error)));
}

/** Plays the tones and shows the notifications that the agent's state calls for. */
function signalOffers(own?: Agent) {
  const items = own?.state?.items ?? [];
  const call = own?.phone?.call;
  const isOffered = items.some((item) => !isCall(item) && isOffer(item));
  ring(call?.state === "ringing" || (isOffered && !liveCallOf(own)));
  ringBack(call?.state === "calling" && !call.remoteStream);
  notifyOfOffers(items);
}

/** Returns a function that shows the reason if a call has failed since it last ran. */
function followFailures(own: Agent) {
  let items: Item[] = [];
  let liveId: string | undefined;
  return () => {
    const call = lastCallOf(own);
    const before = items;
    items = own.state?.items ?? [];
    const direct = call && call.id === liveId ? failureOfDirectCall(call) : undefined;
    liveId = liveCallOf(own)?.id;
    if (direct?.party && isEmergency(direct.party)) {
      const message = describeEmergencyFailure(
        direct.party,
        direct.status && `SIP ${direct.status}`,
      );
      return dispatch({ type: "emergency failure", message });
    }
    const failure = failureOfItems(before, items, call) ?? direct;
    if (failure) showRefusal(describeFailure(failure));
  };
}

/** The mesh tells desk nothing of a call without a ticket. Returns a function to call after each change. */
function reportDirectCalls(own: Agent) {
  let dialled: string | undefined;
  let reported = "";
  let isAnswered = false;
  return () => {
    const call = own.phone?.call;
    if (call?.state === "calling" && call.id !== dialled) {
      dialled = call.id;
      isAnswered = false;
    }
    if (!call || call.id !== dialled) return;
    isAnswered ||= call.state === "active";
    const report = { number: call.peer, is_answered: isAnswered, is_over: call.state === "ended" };
    const key = JSON.stringify([call.id, report]);
    if (key !== reported)
      request("PUT /v1/me/direct-calls/{id}", { id: call.id }, report).catch(() => {});
    reported = key;
  };
}

/** An agent who only writes needs no microphone. */
export const takesCalls = () => can("phone") && me.value?.user?.rights.capacity.voice !== 0;

const renewToken = async () => (await requestLogin("phone")).token;

function createPhone(token: string) {
  const { pops, ice_servers: iceServers } = sockets.value;
  const microphoneId = chosenDevices.value.microphone.id;
  return new Phone({ token, renewToken, pops, iceServers, speaker, microphoneId });
}

/** An agent who only writes gets a phone with the first direct call, such as an emergency call. */
export function phoneOf(own: Agent): Phone {
  if (own.phone) return own.phone;
  const phone = createPhone(own.login.token);
  own.attachPhone(phone);
  return phone;
}

async function connect(): Promise<Agent> {
  const { token, centre } = await requestLogin("phone");
  const phone = takesCalls() ? createPhone(token) : undefined;
  const created = new Agent(
    phone ? { phone, nodes: centre } : { token, renewToken, nodes: centre },
  );
  const showFailures = followFailures(created);
  const reportDirectCall = reportDirectCalls(created);
  const updateAvailability = followAvailability(created, localStorage);
  let phoneState = phone?.state;
  created.addEventListener("change", () => {
    if (created.phone?.state !== phoneState) listDevices();
    phoneState = created.phone?.state;
    signalOffers(created);
    dispatch({ type: "items", items: created.state?.items ?? [] });
    const call = liveCallOf(created);
    if (call?.state === "active" && !call.ticket)
      dispatch({ type: "direct call", id: call.id, now: created.now() });
    showFailures();
    reportDirectCall();
    updateAvailability();
    agent.set(created);
    stopIfLoggedOut();
  });
  created.addEventListener("message", (event) => {
    const { data } = event as MessageEvent<Message>;
    if (data.type === "waiting") dispatch({ type: "waiting", tickets: data.tickets });
  });
  return created;
}

const hasCallHere = () => (agent.value?.phone?.call?.state ?? "ended") !== "ended";

/** A session that ends during a call does not end the call, whose controls stay on the screen. */
function stopIfLoggedOut() {
  const old = agent.value;
  if (!old || hasCallHere() || (can("phone") && me.value?.user?.id === old.login.claims.sub))
    return;
  agent.set(undefined);
  old.close();
  old.phone?.close();
  signalOffers();
}

/** Keeps a phone for as long as an agent is logged in. */
export async function runPhone() {
  addEventListener("beforeunload", (event) => hasCallHere() && event.preventDefault());
  // The token has the skills and capacities.
  me.listeners.add(() => {
    const own = agent.value;
    if (!own || me.value?.user?.id !== own.login.claims.sub) return;
    if (takesCalls()) phoneOf(own);
    renewToken()
      .then((token) => own.login.setToken(token))
      .catch(() => {});
  });
  // A failure shows as the phone's error.
  chosenDevices.listeners.add(() =>
    agent.value?.phone?.setMicrophone(chosenDevices.value.microphone.id).catch(() => {}),
  );
  sockets.listeners.add(() => updateSockets(agent.value));
  let wake = () => {};
  me.listeners.add(() => wake());
  for (;;) {
    stopIfLoggedOut();
    if (!agent.value && can("phone")) {
      const connected = await connect().catch((error) => showRefusal(error.message));
      if (connected) showRefusal("");
      agent.set(connected ?? undefined);
    }
    if (agent.value?.isConnected && !document.hidden) agent.value.send("waiting").catch(() => {});
    const woken = new Promise<void>((resolve) => {
      wake = resolve;
    });
    await Promise.race([woken, sleep(agent.value ? WAITING_INTERVAL_MS : RETRY_MS)]);
  }
}
