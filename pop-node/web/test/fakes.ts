// Just enough of a browser to run voxmesh.js with the real JsSIP in Node.js, in virtual time.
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

const locks = new Map<string, Promise<unknown>>();

function storage() {
  const items = new Map<string, string>();
  return { getItem: items.get.bind(items), setItem: items.set.bind(items) };
}

type Track = { kind: string; enabled: boolean; stop(): void };

class FakeConnection extends EventTarget {
  iceGatheringState = "complete";
  signalingState = "stable";
  localDescription = { sdp: "v=0\r\n" };
  senders: { track: Track }[] = [];
  addTrack = (track: Track) => this.senders.push({ track });
  getSenders = () => this.senders;
  createOffer = async () => this.localDescription;
  createAnswer = this.createOffer;
  async setLocalDescription() {}
  async setRemoteDescription() {}
  close() {}
}

async function request(name: string, options: LockOptions, run: (lock: unknown) => unknown) {
  if (locks.has(name) && options.ifAvailable) return run(null);
  while (locks.has(name)) await locks.get(name);
  const holding = Promise.resolve(run({})).then(() => locks.delete(name));
  locks.set(name, holding);
  await holding;
}

const globals = {
  WebSocket: FakeSocket,
  Audio: class {},
  window: { RTCPeerConnection: true },
  navigator: { locks: { request } },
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

function stream(): object {
  const tracks: Track[] = [{ kind: "audio", enabled: true, stop() {} }];
  return { getTracks: () => tracks, getAudioTracks: () => [], clone: stream };
}

export async function microphone(): Promise<MediaStream> {
  return stream() as MediaStream;
}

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
