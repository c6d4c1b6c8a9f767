import { everyTick } from "./clock";
import { VoxmeshError } from "./error";

const CONNECT_TIMEOUT_MS = 3_000;
const BACKOFF_MAX_MS = 4_000;
/** While an urgent reply is overdue, the next URL is opened, and then used as soon as it is open. */
const OPEN_SPARE_MS = 500;
const USE_SPARE_MS = 1_000;

export interface ConnectionHandler {
  onOpen(): void;
  onMessage(text: string): void;
  /** `error` is set once every URL has failed to open. */
  onClose(error: VoxmeshError | undefined): void;
}

function checkUrls(option: string, urls: string[]): void {
  const isValid = (url: string) => {
    try {
      return /^wss?:\/\/[^#]+$/.test(url) && new URL(url).host !== "";
    } catch {
      return false;
    }
  };
  if (Array.isArray(urls) && urls.length > 0 && urls.every(isValid)) return;
  throw new VoxmeshError("bad_url", `"${option}" must list URLs such as wss://example.com:8443.`);
}

/** A WebSocket that moves on to the next of its URLs when it closes or falls silent. */
export class Connection {
  readonly #option: string;
  #urls: string[];
  readonly #protocols: string[];
  readonly #handler: ConnectionHandler;
  #socket: WebSocket | undefined;
  /** A socket to the next URL, which has no handlers yet. */
  #spare: WebSocket | undefined;
  /** How long an urgent reply has been awaited. */
  #waitedMs: number | undefined;
  #index = 0;
  /** Sockets that ended since the last `confirm`. */
  #failures = 0;
  /** Sockets in a row that never opened. */
  #unopened = 0;
  /** Time until the socket is given up, or without a socket, until the next attempt. */
  #timeoutMs = Infinity;

  /** `option` names the URLs in errors. */
  constructor(option: string, urls: string[], protocols: string[], handler: ConnectionHandler) {
    checkUrls(option, urls);
    this.#option = option;
    this.#urls = [...urls];
    this.#protocols = protocols;
    this.#handler = handler;
  }

  get url(): string {
    return this.#urls[this.#index] ?? "";
  }

  /** Keeps the present socket, and its URL even if the list lacks it. */
  setUrls(urls: string[]): void {
    checkUrls(this.#option, urls);
    const { url } = this;
    const next = urls.includes(url) ? [...urls] : [...urls, url];
    if (`${next}` === `${this.#urls}`) return;
    // The spare socket may no longer be that of the next URL.
    this.#stopWaiting();
    this.#urls = next;
    this.#index = next.indexOf(url);
  }

  start(signal: AbortSignal): void {
    if (signal.aborted) return;
    everyTick(signal, (elapsedMs) => {
      this.#timeoutMs -= elapsedMs;
      if (this.#timeoutMs > 0) return this.#prepareToMove(elapsedMs);
      if (this.#socket) this.moveOn();
      else this.#connect();
    });
    signal.addEventListener("abort", () => this.#close());
    this.#connect();
  }

  send(text: string): boolean {
    if (this.#socket?.readyState !== WebSocket.OPEN) return false;
    this.#socket.send(text);
    return true;
  }

  /** Moves on unless a message arrives within this time. If urgent, sooner to a server that responds. */
  expectMessage(withinMs: number, isUrgent = false): void {
    if (!this.#socket) return;
    this.#timeoutMs = Math.min(this.#timeoutMs, withinMs);
    if (isUrgent && this.#urls.length > 1) this.#waitedMs ??= 0;
  }

  /** Notes that the server accepted the login, which resets the backoff. */
  confirm(): void {
    this.#failures = 0;
  }

  moveOn(): void {
    if (!this.#socket) return;
    const spare = this.#spare?.readyState === WebSocket.OPEN ? this.#spare : undefined;
    if (spare) this.#spare = undefined;
    this.#close();
    this.#index = (this.#index + 1) % this.#urls.length;
    this.#failures += 1;
    // Each URL is tried at once. Only whole rounds back off, at random so that pages spread out.
    const isNewRound =
      !spare && this.#failures > 1 && (this.#failures - 1) % this.#urls.length === 0;
    const backoffMs = Math.min(BACKOFF_MAX_MS, 250 * 2 ** this.#rounds());
    if (isNewRound) this.#timeoutMs = backoffMs * (0.5 + Math.random() / 2);
    const error = this.#unopened >= this.#urls.length ? this.#unreachable() : undefined;
    if (!isNewRound) this.#connect(spare);
    this.#handler.onClose(error);
    spare?.onopen?.(new Event("open"));
  }

  #prepareToMove(elapsedMs: number): void {
    if (this.#waitedMs === undefined) return;
    this.#waitedMs += elapsedMs;
    if (this.#waitedMs < OPEN_SPARE_MS) return;
    this.#spare ??= this.#open((this.#index + 1) % this.#urls.length);
    if (this.#waitedMs >= USE_SPARE_MS && this.#spare?.readyState === WebSocket.OPEN) this.moveOn();
  }

  #stopWaiting(): void {
    this.#spare?.close();
    this.#spare = this.#waitedMs = undefined;
  }

  #open(index: number): WebSocket | undefined {
    try {
      return new WebSocket(this.#urls[index] ?? "", this.#protocols);
    } catch {
      // A page from https: may not open ws:.
      return undefined;
    }
  }

  #rounds(): number {
    return Math.floor(Math.max(0, this.#failures - 1) / this.#urls.length);
  }

  /** Browsers do not tell a page why a WebSocket failed. */
  #unreachable(): VoxmeshError {
    const message =
      `Cannot connect to ${this.#urls.join(" or ")}. ` +
      "The server is down or blocked, or this browser does not trust its certificate.";
    return new VoxmeshError("unreachable", message);
  }

  #connect(socket = this.#open(this.#index)): void {
    this.#unopened += 1;
    // A slow network gets more time in later rounds.
    this.#timeoutMs = CONNECT_TIMEOUT_MS * Math.min(4, 1 + this.#rounds());
    if (!socket) {
      this.#index = (this.#index + 1) % this.#urls.length;
      this.#handler.onClose(this.#unreachable());
      return;
    }
    this.#socket = socket;
    socket.binaryType = "arraybuffer";
    socket.onopen = () => {
      this.#unopened = 0;
      this.#timeoutMs = CONNECT_TIMEOUT_MS;
      this.#handler.onOpen();
    };
    socket.onmessage = ({ data }) => {
      this.#timeoutMs = Infinity;
      this.#stopWaiting();
      this.#handler.onMessage(typeof data === "string" ? data : new TextDecoder().decode(data));
    };
    socket.onclose = () => this.moveOn();
  }

  /** Does not wait for the closing handshake, which a silent server never completes. */
  #close(): void {
    this.#stopWaiting();
    const socket = this.#socket;
    this.#socket = undefined;
    if (!socket) return;
    socket.onopen = socket.onmessage = socket.onclose = null;
    socket.close();
  }
}
