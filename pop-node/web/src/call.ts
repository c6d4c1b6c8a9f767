import type { EndEvent, RTCSession } from "jssip/lib/RTCSession";
import { VoxmeshError } from "./error";

/**
 * Time without audio after a disruption until ICE is restarted. A dead socket must be noticed first,
 * because JsSIP ends a call whose re-INVITE is in flight when the socket closes.
 */
const RESTART_MS = 3_000;
/** The same at a POP that may still be taking the call over, and would answer 481 until then. */
const RESTART_ELSEWHERE_MS = 7_000;
const STATS_INTERVAL_MS = 500;
/** The INVITE waits for the first ICE candidate, which never comes without a usable interface. */
const INVITE_TIMEOUT_MS = 8_000;

export type CallState = "ringing" | "calling" | "connecting" | "active" | "ended";
/** Who ended a call; `lost` is a failure of the network or a server. */
export type EndedBy = "local" | "remote" | "lost";

/** What a call needs from its phone. */
export interface CallContext {
  /** The URL of the POP that the phone uses now. */
  pop(): string | undefined;
  mediaOptions(): { mediaStream: MediaStream; pcConfig: RTCConfiguration };
  changed(): void;
}

export function checkDigits(digits: string, state: CallState): void {
  if (!/^[0-9A-D*#,]{1,64}$/.test(digits)) {
    throw new VoxmeshError("bad_digits", "Digits are up to 64 of 0-9, A-D, *, # and commas.");
  }
  if (state !== "active") throw new VoxmeshError("no_call", "Digits need an answered call.");
}

export class Call {
  /** The same in every tab. A recovered call has a new one. */
  readonly id: string = crypto.randomUUID();
  /** The other party's number or user name. */
  readonly peer: string;
  /** The ticket of a call from a queue. It changes when a supervisor takes the call over. */
  ticket: string | undefined;
  state: CallState;
  isMuted = false;
  isHeld = false;
  ended: { by: EndedBy; reason: string } | undefined;
  remoteStream: MediaStream | undefined;

  readonly #session: RTCSession;
  readonly #context: CallContext;
  /** The POP that last showed that it has this call. */
  #holder: string | undefined;
  /** The time that is left to send the INVITE. */
  #inviteInMs: number;
  #pendingDigits = "";
  /** Set from a disruption until audio arrives again. */
  #outage: { silentMs: number; statsInMs: number; packets?: number } | undefined;

  constructor(session: RTCSession, ticket: string | undefined, context: CallContext) {
    this.#session = session;
    this.#context = context;
    this.#holder = context.pop();
    this.ticket = ticket;
    this.peer = session.remote_identity.uri.user ?? "";
    this.state = session.direction === "incoming" ? "ringing" : "calling";
    this.#inviteInMs = this.state === "calling" ? INVITE_TIMEOUT_MS : Infinity;
    session.on("sending", () => {
      this.#inviteInMs = Infinity;
    });
    if (session.connection) this.#watch(session.connection);
    session.on("peerconnection", ({ peerconnection }) => this.#watch(peerconnection));
    // An ICE-lite POP learns our addresses from our packets, and gathering all can take 40 s.
    session.on("icecandidate", ({ ready }) => ready());
    session.on("confirmed", () => this.#enter("active"));
    session.on("reinvite", () => {
      this.#holder = context.pop() ?? this.#holder;
      if (this.#outage) this.#outage.silentMs = 0;
    });
    session.on("ended", (event) => this.#handleEnd(event));
    session.on("failed", (event) => this.#handleEnd(event));
  }

  /** The call's WebRTC connection, for `getStats`. */
  get connection(): RTCPeerConnection | undefined {
    return this.#session.connection ?? undefined;
  }

  answer(): void {
    if (this.state !== "ringing") return;
    this.#session.answer(this.#context.mediaOptions());
    this.#enter("connecting");
  }

  /** Ends, cancels or declines the call. */
  hangUp(): void {
    this.#end("local", "Terminated", this.state === "ringing" ? 603 : undefined);
  }

  mute(on: boolean): void {
    this.isMuted = on;
    this.#apply();
    this.#context.changed();
  }

  /** Holds by re-INVITE, as soon as the connection allows. */
  hold(on: boolean): void {
    this.isHeld = on;
    this.#apply();
    this.#context.changed();
  }

  /** Sends RFC 4733 events. JsSIP's default, INFO, ends the call if the socket closes meanwhile. */
  sendDigits(digits: string): void {
    checkDigits(digits, this.state);
    const sender = this.connection?.getSenders()[0]?.dtmf;
    if (!sender) throw new VoxmeshError("no_call", "The call cannot send digits.");
    // The answer precedes the DTLS handshake, before which the browser refuses digits.
    const isEarly = !sender.canInsertDTMF && this.connection?.connectionState !== "connected";
    if (!isEarly && !this.#pendingDigits) sender.insertDTMF(sender.toneBuffer + digits);
    else {
      checkDigits(this.#pendingDigits + digits, this.state);
      this.#pendingDigits += digits;
    }
  }

  /** @internal Ends a call that cannot go on. */
  abandon(): void {
    this.#end("lost", "Connection Error");
  }

  /** @internal Only an answered call can move to another socket. */
  handleSocketClosed(): void {
    if (this.state === "active" || this.#isIceConnected()) this.#startOutage();
    else this.abandon();
  }

  /** @internal */
  handleTick(elapsedMs: number): void {
    this.#inviteInMs -= elapsedMs;
    if (this.#inviteInMs <= 0) this.#end("lost", "No Network");
    this.#apply();
    this.#sendPendingDigits();
    const outage = this.#outage;
    const pop = this.#context.pop();
    if (!outage || !pop || this.state !== "active") return;
    outage.silentMs += elapsedMs;
    outage.statsInMs -= elapsedMs;
    if (outage.statsInMs <= 0) {
      outage.statsInMs = STATS_INTERVAL_MS;
      this.#checkAudio().catch(() => {});
    }
    if (outage.silentMs < (pop === this.#holder ? RESTART_MS : RESTART_ELSEWHERE_MS)) return;
    if (!this.#session.renegotiate({ rtcOfferConstraints: { iceRestart: true } })) return;
    this.#outage = undefined;
  }

  #sendPendingDigits(): void {
    const sender = this.connection?.getSenders()[0]?.dtmf;
    if (!this.#pendingDigits || !sender?.canInsertDTMF) return;
    sender.insertDTMF(sender.toneBuffer + this.#pendingDigits);
    this.#pendingDigits = "";
  }

  #startOutage(): void {
    this.#outage = { silentMs: 0, statsInMs: 0 };
  }

  async #checkAudio(): Promise<void> {
    const outage = this.#outage;
    let packets = 0;
    (await this.connection?.getStats())?.forEach((report) => {
      if (report.type === "inbound-rtp") packets += report.packetsReceived;
    });
    if (!outage || outage !== this.#outage) return;
    if (packets > (outage.packets ?? Infinity)) this.#outage = undefined;
    outage.packets = packets;
  }

  #isIceConnected(): boolean {
    return ["connected", "completed"].includes(this.connection?.iceConnectionState ?? "");
  }

  #watch(connection: RTCPeerConnection): void {
    connection.addEventListener("track", ({ track }) => {
      this.remoteStream = new MediaStream([track]);
      this.#context.changed();
    });
    connection.addEventListener("connectionstatechange", () => this.#sendPendingDigits());
    connection.addEventListener("iceconnectionstatechange", () => {
      if (connection.iceConnectionState === "disconnected" && !this.#outage) this.#startOutage();
    });
  }

  /** Brings the session in line with `isMuted` and `isHeld`. */
  #apply(): void {
    const session = this.#session;
    if (this.state === "ended" || !this.connection?.getSenders()[0]?.track) return;
    if (this.isMuted) session.mute({ audio: true });
    else session.unmute({ audio: true });
    if (this.state !== "active" || this.#context.pop() !== this.#holder) return;
    if (this.isHeld) session.hold();
    else session.unhold();
  }

  #enter(state: CallState): void {
    if (this.state === "ended") return;
    this.state = state;
    this.#context.changed();
  }

  #end(by: EndedBy, reason: string, status?: number): void {
    if (this.state === "ended") return;
    this.ended = { by, reason };
    this.#session.terminate(status ? { status_code: status } : {});
  }

  #handleEnd({ originator, message, cause }: EndEvent): void {
    const isResponse = message instanceof Object && "status_code" in message;
    const reason = isResponse ? `${message.status_code} ${message.reason_phrase}` : cause;
    const isLost = originator !== "remote" || !message || this.#outage !== undefined;
    this.ended ??= { by: isLost ? "lost" : "remote", reason };
    this.#enter("ended");
  }
}
