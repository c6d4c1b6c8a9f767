import { type Socket, UA } from "jssip";
import type { RTCSessionEvent, UnRegisteredEvent } from "jssip/lib/UA";
import { Call } from "./call";
import { everyTick } from "./clock";
import { Connection } from "./connection";
import { VoxmeshError } from "./error";
import { TabLock } from "./lock";
import { Login, type LoginOptions } from "./login";
import { Microphone, type MicrophoneOptions } from "./microphone";
import { loadShared, saveShared } from "./storage";
import { type PhoneView, TabChannel } from "./tabs";

const PING_IN_CALL_MS = 300;
const PING_IDLE_MS = 5_000;
const PONG_TIMEOUT_MS = 2_000;
const REGISTER_RETRY_MS = 30_000;
/** Longer than any queue rings, so that the caller's side decides when a call is missed. */
const RING_TIMEOUT_S = 660;
/** JsSIP's BYE after ICE or a re-INVITE has failed. The POP would count it as a hang-up. */
const BYE_AFTER_FAILURE = /^BYE .*\r\nReason: SIP ;cause=(408|500);/s;

/** JsSIP answers the CANCEL of a re-INVITE twice if a BYE has ended the dialog, and the second answer throws. */
function ignoreLateCancel(agent: UA): void {
  type Request = { method: string; reply: () => void };
  const inner = agent as unknown as { receiveRequest: (request: Request) => void };
  const receive = inner.receiveRequest.bind(agent);
  inner.receiveRequest = (request) => {
    if (request.method === "CANCEL") request.reply = () => {};
    receive(request);
  };
}

export interface PhoneOptions extends LoginOptions, MicrophoneOptions {
  /** WebSocket URLs of POPs, the nearest first. */
  pops: string[];
  iceServers?: RTCIceServer[];
  iceTransportPolicy?: RTCIceTransportPolicy;
  /** The element that plays the other party. */
  speaker?: HTMLAudioElement;
}

export type PhoneState = "starting" | "other_tab" | "connecting" | "ready" | "closed";

/**
 * A SIP phone for one call at a time. Fires `change` when it or its call changes.
 *
 * It does nothing when the page unloads: a BYE would end a call that a reload can recover.
 */
export class Phone extends EventTarget {
  readonly login: Login;
  state: PhoneState = "starting";
  /** The current call, or the last one. */
  call: Call | undefined;

  readonly #options: PhoneOptions;
  readonly #closing = new AbortController();
  readonly #connection: Connection;
  readonly #socket: Socket;
  readonly #agent: UA;
  readonly #speaker: HTMLAudioElement;
  readonly #microphone: Microphone;
  readonly #lock: TabLock;
  readonly #tabs: TabChannel;
  /** Where the ticket of a muted call is stored, for whichever tab recovers it. */
  readonly #mutedKey: string;
  #connectionError: VoxmeshError | undefined;
  #sincePingMs = 0;
  #registerInMs = Infinity;
  #isOpen = false;
  /** Whether this POP has seen our token. A call follows even an expired one. */
  #isKnown = false;
  /** Whether this POP has refused us, and keeps us only for the call. */
  #mustMove = false;
  /** Set while this tab is the phone. It aborts when that ends. */
  #ownership: AbortSignal | undefined;
  #isStarted = false;

  constructor(options: PhoneOptions) {
    super();
    if (!navigator.locks) {
      throw new VoxmeshError("insecure_page", "A phone needs a page from https: or localhost.");
    }
    this.#options = options;
    this.#speaker = options.speaker ?? new Audio();
    this.#connection = new Connection("pops", options.pops, ["sip"], {
      onOpen: () => {
        this.#isOpen = true;
        this.#socket.onconnect();
      },
      onMessage: (text) => this.#socket.ondata(text),
      onClose: (error) => this.#handleClose(error),
    });
    this.login = new Login(options, this.#closing.signal);
    this.#socket = this.#createSocket();
    this.#agent = this.#createUserAgent();
    this.login.addEventListener("change", () => {
      this.#agent.set("authorization_jwt", `Bearer ${this.login.token}`);
      this.#register();
    });
    const { signal } = this.#closing;
    const name = `voxmesh:${this.login.claims.sub}@${this.login.claims.aud}`;
    this.#mutedKey = `${name}:muted`;
    this.#microphone = new Microphone(options, signal, () => this.#handleMicrophone());
    const own = () => this.#ownership && { call: this.call, error: this.error };
    this.#tabs = new TabChannel(name, signal, own, () => this.#changed());
    this.#lock = new TabLock(name, signal, {
      onAcquired: (ownership) => {
        this.#ownership = ownership;
        this.#enter("starting");
        this.openMicrophone().then(
          () => this.#start(),
          () => {},
        );
      },
      onWaiting: () => this.#standBy(),
    });
  }

  /** Why the phone cannot take calls. It keeps trying, and the microphone when devices change. */
  get error(): VoxmeshError | undefined {
    return this.#microphone.error ?? this.#connectionError;
  }

  /** The call and the error of the tab that is the phone, while that is another one. */
  get otherTab(): PhoneView | undefined {
    return this.state === "other_tab" ? this.#tabs.remote : undefined;
  }

  /** The URL of the POP at which the phone is registered. */
  get pop(): string | undefined {
    return this.state === "ready" ? this.#connection.url : undefined;
  }

  /** Calls a number, or the app that the token names. */
  dial(target: string): Call {
    if (this.state !== "ready") throw new VoxmeshError("not_ready", "The phone is not connected.");
    if (this.#liveCall()) throw new VoxmeshError("busy", "The phone is in a call.");
    const isApp = target === this.login.claims.only_app && /^[\w.-]+$/.test(target);
    if (!isApp && !/^\+?[\d*#.-]{1,64}$/.test(target)) {
      throw new VoxmeshError("bad_target", "Dial a number such as +442079460142.");
    }
    const uri = `sip:${target.replaceAll("#", "%23")}@${this.login.claims.aud}`;
    this.#agent.call(uri, this.#mediaOptions());
    return this.call as Call;
  }

  /** Opens the microphone unless it is open. The phone registers only once this has succeeded. */
  openMicrophone(): Promise<void> {
    return this.state === "closed" ? Promise.resolve() : this.#microphone.open();
  }

  /** Changes the preferred microphone, also in a call. An empty id means the default one. */
  setMicrophone(deviceId: string): Promise<void> {
    return this.#microphone.choose(deviceId);
  }

  /** Replaces `pops` for later connections. The present one stays. */
  setPops(pops: string[]): void {
    this.#connection.setUrls(pops);
  }

  /** Registers at the next POP, unless the phone is in a call. */
  useNextPop(): void {
    if (this.state === "ready" && !this.#liveCall()) this.#connection.moveOn();
  }

  /** Makes this tab the phone. An `Agent` then recovers the other tab's call here. */
  async takeOver(): Promise<void> {
    if (this.state !== "other_tab") return;
    try {
      await this.#microphone.open();
      const call = this.otherTab?.call;
      if (call && call.state !== "ended" && !(call.ticket && call.state === "active")) {
        throw new VoxmeshError("busy", "Only an answered call with a ticket can change tabs.");
      }
    } catch (error) {
      if (this.state === "other_tab") this.#microphone.close();
      this.#changed();
      throw error;
    }
    if (this.state === "other_tab") this.#lock.steal();
  }

  /** Hangs up, unregisters, and releases the microphone and the lock. */
  close(): void {
    this.#liveCall()?.hangUp();
    this.state = "closed";
    this.#agent.stop();
    this.#closing.abort();
    this.#changed();
  }

  /** JsSIP sees one socket and never picks a server or a delay itself. */
  #createSocket(): Socket {
    const { host, protocol } = new URL(this.#connection.url);
    const socket: Partial<Socket> = {
      url: this.#connection.url,
      via_transport: protocol === "wss:" ? "WSS" : "WS",
      sip_uri: `sip:${host};transport=ws`,
      connect: () => {},
      disconnect: () => {},
      send: (text: string) => BYE_AFTER_FAILURE.test(text) || this.#connection.send(text),
    };
    return socket as Socket;
  }

  #createUserAgent(): UA {
    const { sub, aud } = this.login.claims;
    const agent = new UA({
      sockets: this.#socket,
      uri: `sip:${sub}@${aud}`,
      authorization_jwt: `Bearer ${this.login.token}`,
      no_answer_timeout: RING_TIMEOUT_S,
      // A refresh that is in flight when the socket closes would end the call.
      session_timers: false,
    });
    ignoreLateCancel(agent);
    agent.on("registered", () => {
      this.#isKnown = true;
      this.#mustMove = false;
      this.#connection.confirm();
      this.#connectionError = undefined;
      this.#enter("ready");
    });
    agent.on("registrationFailed", (event) => this.#handleRefusal(event));
    agent.on("newRTCSession", (event: RTCSessionEvent) => this.#handleSession(event));
    return agent;
  }

  /** Leaves the phone to another tab. The socket has closed already, so the call sends no BYE. */
  #standBy(): void {
    const wasOwner = this.#ownership !== undefined;
    this.#ownership = this.#connectionError = undefined;
    this.#isStarted = false;
    this.state = "other_tab";
    this.#tabs.query();
    // The application may have opened it, and may be using its stream.
    if (wasOwner) this.#microphone.close();
    this.#disconnect();
    this.#liveCall()?.abandon();
    this.call = undefined;
    this.#changed();
  }

  #handleMicrophone(): void {
    const sender = this.#liveCall()?.connection?.getSenders()[0];
    if (this.#microphone.isOpen && sender?.track) {
      const [track] = this.#mediaOptions().mediaStream.getAudioTracks();
      // Fails only if the call has ended meanwhile.
      sender.replaceTrack(track ?? null).catch(() => {});
    }
    this.#start();
    this.#changed();
  }

  #start(): void {
    const signal = this.#ownership;
    if (this.#isStarted || !signal || signal.aborted || !this.#microphone.isOpen) return;
    this.#isStarted = true;
    this.#agent.start();
    this.#connection.start(signal);
    everyTick(signal, (elapsedMs) => this.#handleTick(elapsedMs));
    this.#enter("connecting");
  }

  #handleTick(elapsedMs: number): void {
    const call = this.#liveCall();
    call?.handleTick(elapsedMs);
    if (this.#mustMove && !call) this.#connection.moveOn();
    this.#registerInMs -= elapsedMs;
    if (this.#registerInMs <= 0) this.#register();
    this.#sincePingMs += elapsedMs;
    if (this.#sincePingMs < (call ? PING_IN_CALL_MS : PING_IDLE_MS)) return;
    this.#sincePingMs = 0;
    // RFC 5626, section 4.4.1.
    if (!this.#connection.send("\r\n\r\n")) return;
    // A call that still rings would not survive the move.
    this.#connection.expectMessage(PONG_TIMEOUT_MS, call?.state === "active");
  }

  #register(): void {
    this.#registerInMs = Infinity;
    if (this.#isOpen && this.state !== "closed") this.#agent.register();
  }

  #handleClose(error: VoxmeshError | undefined): void {
    this.#connectionError = error ?? this.#connectionError;
    this.#disconnect();
    this.#enter("connecting");
  }

  #disconnect(): void {
    if (!this.#isOpen) return;
    this.#isOpen = this.#isKnown = this.#mustMove = false;
    this.#socket.ondisconnect(true);
    this.#liveCall()?.handleSocketClosed();
  }

  #handleRefusal({ response }: UnRegisteredEvent): void {
    if (!this.#isOpen) return;
    const text = response ? `${response.status_code} ${response.reason_phrase}` : "no answer";
    const code = /token_[a-z]+/.exec(`${text} ${response?.getHeader("WWW-Authenticate")}`)?.[0];
    this.#connectionError = this.login.refused(code ?? "refused", text);
    const hasCallHere = this.#isKnown && this.#liveCall();
    this.#isKnown ||= code === "token_expired";
    this.#registerInMs = code === "token_expired" ? Infinity : REGISTER_RETRY_MS;
    this.#enter("connecting");
    // Another POP would refuse the same token, but may not be draining or overloaded.
    this.#mustMove = !code;
    // JsSIP must first finish with the response.
    if (!code && !hasCallHere) queueMicrotask(() => this.#connection.moveOn());
  }

  #handleSession({ session, request }: RTCSessionEvent): void {
    const isIncoming = session.direction === "incoming";
    const ticket = (isIncoming && request.getHeader("X-Voxmesh-Ticket")) || undefined;
    // The same ticket rings again only if the mesh has given up the call that we still have.
    if (ticket && this.#liveCall()?.ticket === ticket) this.call?.abandon();
    if (this.#liveCall() || this.#microphone.error) {
      session.terminate({ status_code: this.#liveCall() ? 486 : 480 });
      return;
    }
    const wasMuted = !!ticket && this.#wasMuted(ticket);
    this.call = new Call(session, ticket, {
      pop: () => (this.#isKnown ? this.#connection.url : undefined),
      mediaOptions: () => this.#mediaOptions(),
      changed: () => this.#changed(),
    });
    this.call.isMuted = wasMuted;
    // JsSIP sends 180 after this handler, so listeners must not answer before.
    queueMicrotask(() => this.#changed());
  }

  #wasMuted(ticket: string): boolean {
    return this.call?.ticket === ticket ? this.call.isMuted : loadShared(this.#mutedKey) === ticket;
  }

  #mediaOptions(): { mediaStream: MediaStream; pcConfig: RTCConfiguration } {
    const mediaStream = this.#microphone.copy();
    const call = this.#liveCall();
    for (const track of mediaStream.getTracks()) track.enabled = !call?.isMuted && !call?.isHeld;
    const { iceServers = [], iceTransportPolicy = "all" } = this.#options;
    return { mediaStream, pcConfig: { iceServers, iceTransportPolicy } };
  }

  #liveCall(): Call | undefined {
    return this.call?.state === "ended" ? undefined : this.call;
  }

  #enter(state: PhoneState): void {
    if (this.state === "closed") return;
    this.state = state;
    this.#changed();
  }

  #changed(): void {
    const call = this.#liveCall();
    const stream = call?.remoteStream ?? null;
    if (this.#speaker.srcObject !== stream) {
      this.#speaker.srcObject = stream;
      // Browsers allow this without a click while the microphone is open.
      if (stream) this.#speaker.play().catch(() => {});
    }
    if (!call) this.#microphone.stopCopy();
    if (call?.ticket && this.#ownership)
      saveShared(this.#mutedKey, call.isMuted ? call.ticket : "");
    this.#tabs.publish();
    this.dispatchEvent(new Event("change"));
  }
}
