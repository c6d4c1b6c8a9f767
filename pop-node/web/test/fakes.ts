// Just enough of a browser to run voxmesh.js with the real JsSIP in Node.js, in virtual time.
import { randomUUID } from "node:crypto";
import { tick } from "../src/clock";

export class FakeSocket {
  static readonly OPEN = 1;
  static all: FakeSocket[] = [];
  readyState = 0;
  sent: string[] = [];
  onopen: (() => void) | null = null;
  onclose: (() => void) | null = null;
  onmessage: ((event: { data: string }) => void) | null = null;

  constructor(readonly url: string) {
    FakeSocket.all.push(this);
  }

  static get last(): FakeSocket {
    return FakeSocket.all.at(-1) as FakeSocket;
  }

  send(text: string): void {
    this.sent.push(text);
  }

  close(): void {
    this.readyState = 3;
    this.onclose?.();
  }

  open(): this {
    this.readyState = FakeSocket.OPEN;
    this.onopen?.();
    return this;
  }

  receive(message: string | object): void {
    this.onmessage?.({ data: typeof message === "string" ? message : JSON.stringify(message) });
  }

  /** Removes and returns what was sent. */
  take(): string[] {
    return this.sent.splice(0);
  }
}

class FakeChannel {
  static readonly open = new Set<FakeChannel>();
  onmessage: ((event: { data: unknown }) => void) | null = null;

  constructor() {
    FakeChannel.open.add(this);
  }

  postMessage(message: unknown): void {
    const data = structuredClone(message);
    for (const other of FakeChannel.open) {
      if (other !== this) queueMicrotask(() => other.onmessage?.({ data }));
    }
  }

  close(): void {
    FakeChannel.open.delete(this);
  }
}

function storage() {
  const items = new Map<string, string>();
  return { getItem: items.get.bind(items), setItem: items.set.bind(items) };
}

export class FakeTrack extends EventTarget {
  kind = "audio";
  enabled = true;

  constructor(readonly deviceId: string) {
    super();
    devices.tracks.add(this);
  }

  getSettings = () => ({ deviceId: this.deviceId });
  stop = () => devices.tracks.delete(this);
}

function stream(deviceId: string): MediaStream {
  const tracks = [new FakeTrack(deviceId)];
  const getTracks = () => tracks;
  const fake = { getTracks, getAudioTracks: getTracks, clone: () => stream(deviceId) };
  return fake as unknown as MediaStream;
}

class FakeDevices extends EventTarget {
  /** The first is the default. */
  ids: string[] = [];
  /** Those that are live. */
  readonly tracks = new Set<FakeTrack>();

  enumerateDevices = async () => this.ids.map((deviceId) => ({ kind: "audioinput", deviceId }));

  async getUserMedia({ audio }: { audio: { deviceId?: { exact: string } } }) {
    const id = audio.deviceId?.exact ?? this.ids[0] ?? "";
    if (this.ids.includes(id)) return stream(id);
    throw { name: id ? "OverconstrainedError" : "NotFoundError" };
  }

  /** Leaves just these devices connected. */
  plug(...ids: string[]): Promise<void> {
    this.ids = ids;
    for (const track of [...this.tracks].filter(({ deviceId }) => !ids.includes(deviceId))) {
      track.stop();
      track.dispatchEvent(new Event("ended"));
    }
    this.dispatchEvent(new Event("devicechange"));
    return pass();
  }
}

export const devices = new FakeDevices();

class FakeSender {
  dtmf = {
    toneBuffer: "",
    canInsertDTMF: true,
    insertDTMF: (tones: string) => {
      if (!this.dtmf.canInsertDTMF) throw new DOMException("cannot send DTMF", "InvalidStateError");
      this.dtmf.toneBuffer = tones;
    },
  };

  constructor(public track: FakeTrack) {}

  async replaceTrack(track: FakeTrack) {
    this.track = track;
  }
}

export class FakeConnection extends EventTarget {
  iceGatheringState = "complete";
  signalingState = "stable";
  localDescription = { sdp: "v=0\r\n" };
  senders: FakeSender[] = [];
  addTrack = (track: FakeTrack) => this.senders.push(new FakeSender(track));
  getSenders = () => this.senders;
  createOffer = async () => this.localDescription;
  createAnswer = this.createOffer;
  async setLocalDescription() {}
  async setRemoteDescription() {}
  close() {}
}

let lock: { released: Promise<unknown>; abort(): void } | undefined;

function request(_name: string, options: LockOptions, run: (lock: unknown) => unknown) {
  return new Promise((resolve, reject) => {
    const abort = () => reject({ name: "AbortError" });
    options.signal?.addEventListener("abort", abort);
    const acquire = async () => {
      if (lock && options.ifAvailable) return run(null);
      if (options.steal) lock?.abort();
      else while (lock) await lock.released;
      if (options.signal?.aborted) return;
      const released: Promise<unknown> = Promise.resolve({})
        .then(run)
        .then(() => {
          if (lock?.released === released) lock = undefined;
        });
      lock = { released, abort };
      await released;
    };
    acquire().then(resolve);
  });
}

const globals = {
  WebSocket: FakeSocket,
  Audio: class {},
  window: { RTCPeerConnection: true },
  navigator: { locks: { request }, mediaDevices: devices },
  BroadcastChannel: FakeChannel,
  crypto: { randomUUID },
  RTCPeerConnection: FakeConnection,
  RTCSessionDescription: class {},
  sessionStorage: storage(),
  localStorage: storage(),
  setInterval: () => 0,
  setTimeout: () => 0,
};
for (const [name, value] of Object.entries(globals)) {
  Object.defineProperty(globalThis, name, { value });
}

export const microphone = async () => stream("tone");

export function token(sub: string, lifetimeS = 3_600): string {
  const claims = { aud: "web", sub, exp: Math.floor(Date.now() / 1_000) + lifetimeS };
  return `e30.${Buffer.from(JSON.stringify(claims)).toString("base64url")}.c2ln`;
}

/** Lets promises settle, and then `ms` of virtual time pass. */
export async function pass(ms = 0): Promise<void> {
  await new Promise(setImmediate);
  for (let passed = 0; passed < ms; passed += 100) tick(100);
  await new Promise(setImmediate);
}
