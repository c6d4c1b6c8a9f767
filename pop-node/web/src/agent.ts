// The client of docs/apps/centre-socket.md.
import type { Call } from "./call";
import { everyTick } from "./clock";
import { Connection } from "./connection";
import { VoxmeshError } from "./error";
import { Login, type LoginOptions } from "./login";
import type { Phone } from "./phone";
import type { Schemas } from "./schema";
import { loadShared, saveShared } from "./storage";

/** `alive` comes each second, and may be 2 s late. */
const ALIVE_TIMEOUT_MS = 3_000;
const COMMAND_TIMEOUT_MS = 10_000;
const COMMANDS_MAX = 64;
const RETRY_MS = 1_000;
/** How long the router may take to learn that a call has ended or rings. */
const SETTLE_MS = 2_000;
/** A tab that is restored later than this starts offline. */
const SAVED_STATE_MAX_AGE_MS = 300_000;
/** The fields of an item that `resume` is read for. The others would only fill the message. */
const RESUMED_FIELDS = [
  "ticket",
  "channel",
  "queue",
  "state",
  "entered_at",
  "since",
  "until",
  "call_id",
  "conversation",
  "skip_wrap_up",
] as const;

/** Any message of the socket. A newer node may send others. */
export type Message = Schemas["Message"];
export type AgentState = Schemas["AgentState"] & { now: number };
export type Item = Schemas["Item"];
export type Obstacle = Schemas["Obstacle"];
export type MonitorMode = Exclude<Schemas["MonitorMode"], "off" | "take_over">;
export type PartyState = Schemas["PartyState"];
export type QueueStatus = Schemas["QueueStatus"];
export type Status = Schemas["Status"];
export type TransferTarget = Schemas["TransferTarget"];
export type WaitingTicket = Schemas["WaitingTicket"];

/** With a `phone` the agent uses its token. Without one, calls ring elsewhere. */
export type AgentOptions = ({ phone: Phone } | LoginOptions) & {
  /** WebSocket URLs of application nodes, each ending in /centre/v1. */
  nodes: string[];
  autoAnswer?: boolean;
};

interface Command {
  type: string;
  text: string;
  timeoutMs: number;
  retryInMs: number;
  resolve(): void;
  reject(error: VoxmeshError): void;
}

const isAnswered = (item: Item) => ["active", "held", "recovering"].includes(item.state);

/** An agent's status and items. Fires `change`, and `message` for other types of messages. */
export class Agent extends EventTarget {
  readonly login: Login;
  phone: Phone | undefined;
  autoAnswer: boolean;
  isConnected = false;
  /** The router's last message about this agent. */
  state: AgentState | undefined;
  /** Why the agent is not connected, or gets no offers. It keeps trying. */
  error: VoxmeshError | undefined;

  readonly #closing = new AbortController();
  readonly #connection: Connection;
  readonly #storageKey: string;
  readonly #commands = new Map<number, Command>();
  #lastId = 0;
  #hello: { id: number; token: string } | undefined;
  #resume: object | undefined;
  #clockOffsetMs = 0;
  /** Whether `state` came on the present socket. */
  #isCurrent = false;
  #hasCheckedForLostCall = false;
  /** What to tell the router if it still counts this ticket as a call that the phone lacks. */
  #repair: { type: "recover" | "end"; ticket: string; inMs: number; isSent?: true } | undefined;
  #endedCall: Call | undefined;

  constructor(options: AgentOptions) {
    super();
    const { signal } = this.#closing;
    this.#connection = new Connection("nodes", options.nodes, [], {
      onOpen: () => this.#sendHello(),
      onMessage: (text) => this.#handleMessage(text),
      onClose: (error) => {
        this.isConnected = this.#isCurrent = false;
        this.error = error ?? this.error;
        this.#update();
      },
    });
    this.phone = "phone" in options ? options.phone : undefined;
    this.login = this.phone?.login ?? new Login(options as LoginOptions, signal);
    this.autoAnswer = options.autoAnswer ?? false;
    this.#storageKey = `voxmesh:${this.login.claims.sub}@${this.login.claims.aud}`;
    this.#resume = this.#load();
    this.phone?.addEventListener("change", () => this.#update(), { signal });
    this.login.addEventListener("change", () => this.#sendToken(), { signal });
    everyTick(signal, (elapsedMs) => this.#handleTick(elapsedMs));
    this.#connection.start(signal);
  }

  /** Adds a phone to an agent that was created without one. It keeps its own token. */
  attachPhone(phone: Phone): void {
    if (this.phone) throw new VoxmeshError("busy", "The agent has a phone already.");
    this.phone = phone;
    phone.addEventListener("change", () => this.#update(), { signal: this.#closing.signal });
  }

  /** Replaces `nodes` for later connections. The present one stays. */
  setNodes(nodes: string[]): void {
    this.#connection.setUrls(nodes);
  }

  /** Returns the router's time in Unix milliseconds, for countdowns. */
  now(): number {
    return Date.now() + this.#clockOffsetMs;
  }

  /** Returns the phone's call for a ticket while it rings or lasts. */
  callOf(ticket: string): Call | undefined {
    const call = this.phone?.call;
    return call?.ticket === ticket && call.state !== "ended" ? call : undefined;
  }

  async setStatus(status: Status, reason?: string): Promise<void> {
    if (status === "available" && this.phone?.state !== "other_tab") {
      await this.phone?.openMicrophone();
    }
    await this.send("status", { status, reason });
  }

  /** Accepts an offer. A call is answered by whichever tab has the phone. */
  async accept(ticket: string): Promise<void> {
    const call = this.callOf(ticket);
    if (call) call.answer();
    else await this.send("accept", { ticket });
  }

  /** Declines an offer. The mesh then stops the ringing. */
  decline(ticket: string): Promise<void> {
    return this.send("decline", { ticket });
  }

  hold(ticket: string, on: boolean): Promise<void> {
    return this.send("hold", { ticket, on });
  }

  record(ticket: string, on: boolean): Promise<void> {
    return this.send("record", { ticket, on });
  }

  transfer(ticket: string, to: TransferTarget): Promise<void> {
    return this.send("transfer", { ticket, to });
  }

  consult(ticket: string, to: TransferTarget): Promise<void> {
    return this.send("consult", { ticket, to });
  }

  talk(ticket: string, party: "caller" | "guest" | "all"): Promise<void> {
    return this.send("talk", { ticket, with: party });
  }

  drop(ticket: string): Promise<void> {
    return this.send("drop", { ticket });
  }

  /** Calls a customer. The phone answers the mesh's call by itself. */
  async dial(to: string, options: { from?: string; queue?: string; data?: unknown } = {}) {
    if (this.phone?.state !== "other_tab") await this.phone?.openMicrophone();
    await this.send("dial", { ...options, to });
  }

  /** Takes a waiting call, which the phone then answers. A supervisor names the agent to ring. */
  async assign(ticket: string, agent?: string): Promise<void> {
    if (!agent && this.phone?.state !== "other_tab") await this.phone?.openMicrophone();
    await this.send("assign", { ticket, agent }).catch((error: VoxmeshError) => {
      if (error.code !== "malformed" || !error.message.startsWith("type ")) throw error;
      throw new VoxmeshError("unsupported", "Assigning a call needs newer application nodes.");
    });
  }

  /** For supervisors. The first mode rings the supervisor's phone. */
  monitor(ticket: string, mode: MonitorMode | "off"): Promise<void> {
    return this.send("monitor", { ticket, mode });
  }

  /** Makes a supervisor the agent of the call that they monitor. It then appears in `state`. */
  takeOverCall(ticket: string): Promise<void> {
    return this.send("monitor", { ticket, mode: "take_over" });
  }

  /** Leaves an item, to a consulted guest if any. A call in this tab ends by BYE, which needs no router. */
  async end(ticket: string, code?: string): Promise<void> {
    const call = this.callOf(ticket);
    if (call?.state === "active") call.hangUp();
    else await this.send("end", { ticket, code });
  }

  done(ticket: string, code?: string): Promise<void> {
    return this.send("done", { ticket, code });
  }

  /** Sends any command, and repeats it after a reconnection or `unavailable`. */
  send(type: string, fields: object = {}): Promise<void> {
    return new Promise((resolve, reject) => {
      if (this.#closing.signal.aborted) throw new VoxmeshError("stopped", "The agent is closed.");
      if (this.#commands.size >= COMMANDS_MAX) {
        throw new VoxmeshError("limit", `${COMMANDS_MAX} commands are waiting for a reply.`);
      }
      const id = ++this.#lastId;
      const text = JSON.stringify({ ...fields, id, type });
      const timeoutMs = COMMAND_TIMEOUT_MS;
      this.#commands.set(id, { type, text, timeoutMs, retryInMs: Infinity, resolve, reject });
      if (this.isConnected) this.#connection.send(text);
    });
  }

  /** Closes the socket, but not the phone. */
  close(): void {
    this.#closing.abort();
    this.isConnected = this.#isCurrent = false;
    this.#resume = undefined;
    this.#save();
    for (const command of this.#commands.values()) {
      command.reject(new VoxmeshError("stopped", "The agent is closed."));
    }
    this.#commands.clear();
  }

  #sendHello(): void {
    this.#hello = { id: ++this.#lastId, token: this.login.token };
    this.#connection.send(JSON.stringify({ ...this.#hello, type: "hello", resume: this.#resume }));
  }

  #sendToken(): void {
    if (!this.isConnected) return;
    const show = (error?: VoxmeshError) => {
      if (error?.code === "timeout") return;
      this.error = error;
      this.#update();
    };
    this.send("token", { token: this.login.token }).then(() => show(), show);
  }

  #handleMessage(text: string): void {
    this.#connection.expectMessage(ALIVE_TIMEOUT_MS);
    const message: Message = JSON.parse(text);
    if (message.type === "alive") {
      this.#save();
      this.#checkExpiry();
    } else if (message.type === "agent") {
      this.#handleState(message);
    } else if (message.type === "ok" || message.type === "error") {
      const isOk = message.type === "ok";
      const error = isOk ? undefined : this.#toError(message.code, message.message);
      this.#handleReply(message.id as number, error);
    } else {
      this.dispatchEvent(new MessageEvent("message", { data: message }));
    }
  }

  #toError(code: string, message: string): VoxmeshError {
    const isLogin = code.startsWith("token_") || !this.isConnected;
    return isLogin ? this.login.refused(code, message) : new VoxmeshError(code, message);
  }

  /** The router stops offering without a message when the token expires. */
  #checkExpiry(): void {
    if (this.error || !this.#isCurrent || this.now() < this.login.claims.exp * 1_000) return;
    this.error = this.login.refused("token_expired", "");
    this.#update();
  }

  #handleState(state: AgentState): void {
    // The phone's POP may be cut off from the router.
    const failures = this.state?.phone_failures ?? 0;
    if (this.#isCurrent && (state.phone_failures ?? 0) > failures) this.phone?.useNextPop();
    this.state = state;
    this.#isCurrent = true;
    this.#clockOffsetMs = state.now - Date.now();
    const resumed = (item: Item) =>
      Object.fromEntries(RESUMED_FIELDS.map((name) => [name, item[name]]));
    this.#resume = { ...state, items: state.items.map(resumed) };
    this.#save();
    this.#update();
  }

  #handleReply(id: number, error: VoxmeshError | undefined): void {
    const command = this.#commands.get(id);
    if (command && error?.code === "unavailable") {
      command.retryInMs = RETRY_MS;
    } else if (command) {
      this.#commands.delete(id);
      if (error) command.reject(error);
      else command.resolve();
    } else if (error && !this.isConnected) {
      this.error = error;
      this.#update();
    } else if (id === this.#hello?.id) {
      this.isConnected = true;
      this.error = undefined;
      this.#connection.confirm();
      for (const { text } of this.#commands.values()) this.#connection.send(text);
      if (this.#hello.token !== this.login.token) this.#sendToken();
      this.#update();
    }
  }

  #handleTick(elapsedMs: number): void {
    for (const [id, command] of this.#commands) {
      command.timeoutMs -= elapsedMs;
      command.retryInMs -= elapsedMs;
      if (command.timeoutMs <= 0) {
        this.#commands.delete(id);
        command.reject(new VoxmeshError("timeout", "The contact centre did not answer."));
      } else if (command.retryInMs <= 0 && this.isConnected) {
        command.retryInMs = Infinity;
        this.#connection.send(command.text);
      }
    }
    if (this.#repair) this.#repair.inMs -= elapsedMs;
    this.#sendRepair();
  }

  #update(): void {
    if (this.#closing.signal.aborted) return;
    if (this.phone) this.#followPhone(this.phone);
    this.dispatchEvent(new Event("change"));
  }

  #followPhone(phone: Phone): void {
    const { call } = phone;
    const items = this.#isCurrent ? (this.state?.items ?? []) : [];
    const next = items.find(({ taken_over }) => taken_over && taken_over === call?.ticket);
    if (call && next) call.ticket = next.ticket;
    const item = items.find(({ ticket }) => ticket === call?.ticket);
    if (call?.ticket && call.state !== "ended") this.#handleLiveCall(call.ticket);
    const isWanted =
      item && (item.accepted || item.auto_answer || item.kind === "outbound" || isAnswered(item));
    if (call?.ticket && (this.autoAnswer || isWanted)) call.answer();
    if (call?.ticket && call.ended && call !== this.#endedCall) {
      this.#endedCall = call;
      const type = call.ended.by === "local" ? "end" : "recover";
      if (call.ended.by !== "remote") this.#repair = { type, ticket: call.ticket, inMs: SETTLE_MS };
    }
    if (phone.state === "other_tab") {
      // The call is that tab's to recover, until the phone returns here.
      if (this.#repair?.type === "recover") this.#repair = undefined;
      this.#hasCheckedForLostCall = false;
    }
    if (!this.#isCurrent) return;
    if (phone.error?.code === "no_microphone" && this.state?.status === "available") {
      if (this.#commands.size === 0) this.setStatus("away", "no_microphone").catch(() => {});
    }
    if (phone.state !== "ready") return;
    // Only a call that this browser had, or a lost one: others may be on the user's other device.
    const isFirstCheck = !this.#hasCheckedForLostCall;
    this.#hasCheckedForLostCall = true;
    const lost = items.find(({ ticket, channel, state }) => {
      const isOpen = state !== "offered" && state !== "wrap_up";
      const isOld = isFirstCheck && isOpen && ticket === loadShared(this.#storageKey);
      return channel === "voice" && (isOld || state === "recovering");
    });
    if (lost && !this.callOf(lost.ticket) && !this.login.claims.phone) {
      this.#repair ??= { type: "recover", ticket: lost.ticket, inMs: 0 };
    }
    this.#sendRepair();
  }

  #handleLiveCall(ticket: string): void {
    this.#repair = undefined;
    // A late `recover` would replace this call.
    for (const [id, command] of this.#commands) {
      if (command.type !== "recover") continue;
      this.#commands.delete(id);
      command.resolve();
    }
    saveShared(this.#storageKey, ticket);
  }

  #sendRepair(): void {
    const repair = this.#repair;
    if (!repair || repair.inMs > 0 || !this.#isCurrent) return;
    if (repair.type === "recover" && this.phone?.state !== "ready") return;
    const item = this.state?.items.find(({ ticket }) => ticket === repair.ticket);
    if (item?.state === "unconfirmed") return;
    // A request is repeated only while the caller holds for us.
    if (item && (repair.isSent ? item.state === "recovering" : isAnswered(item))) {
      this.#repair = { ...repair, inMs: SETTLE_MS, isSent: true };
      this.send(repair.type, { ticket: repair.ticket }).catch(() => {});
    } else {
      this.#repair = undefined;
    }
  }

  /** Browsers may refuse storage; a reload then depends on the router's memory. */
  #save(): void {
    try {
      const saved = JSON.stringify({ at: Date.now(), resume: this.#resume });
      sessionStorage.setItem(this.#storageKey, saved);
    } catch {}
  }

  #load(): object | undefined {
    try {
      const { at, resume } = JSON.parse(sessionStorage.getItem(this.#storageKey) ?? "{}");
      return Date.now() - at < SAVED_STATE_MAX_AGE_MS ? resume : undefined;
    } catch {
      return undefined;
    }
  }
}
