import { everyTick } from "./clock";
import { VoxmeshError } from "./error";

const CONNECT_TIMEOUT_MS = 3_000;
const BACKOFF_MAX_MS = 4_000;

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
  readonly #urls: string[];
  readonly #protocols: string[];
  readonly #handler: ConnectionHandler;
  #socket: WebSocket | undefined;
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
    this.#urls = [...urls];
    this.#protocols = protocols;
    this.#handler = handler;
  }

  get url(): string {
    return this.#urls[this.#index] ?? "";
  }

  start(signal: AbortSignal): void {
    if (signal.aborted) return;
    everyTick(signal, (elapsedMs) => {
      this.#timeoutMs -= elapsedMs;
      if (this.#timeoutMs > 0) return;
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

  /** Moves on unless a message arrives within this time. */
  expectMessage(withinMs: number): void {
    if (this.#socket) this.#timeoutMs = Math.min(this.#timeoutMs, withinMs);
  }

  /** Notes that the server accepted the login, which resets the backoff. */
  confirm(): void {
    this.#failures = 0;
  }

  moveOn(): void {
    if (!this.#socket) return;
    this.#close();
    this.#index = (this.#index + 1) % this.#urls.length;
    this.#failures += 1;
    // Each URL is tried at once. Only whole rounds back off, at random so that pages spread out.
    const isNewRound = this.#failures > 1 && (this.#failures - 1) % this.#urls.length === 0;
    const backoffMs = Math.min(BACKOFF_MAX_MS, 250 * 2 ** this.#rounds());
    if (isNewRound) this.#timeoutMs = backoffMs * (0.5 + Math.random() / 2);
    const error = this.#unopened >= this.#urls.length ? this.#unreachable() : undefined;
    if (!isNewRound) this.#connect();
    this.#handler.onClose(error);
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

  #connect(): void {
    this.#unopened += 1;
    // A slow network gets more time in later rounds.
    this.#timeoutMs = CONNECT_TIMEOUT_MS * Math.min(4, 1 + this.#rounds());
    let socket: WebSocket;
    try {
      socket = new WebSocket(this.url, this.#protocols);
    } catch {
      // A page from https: may not open ws:.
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
      this.#handler.onMessage(typeof data === "string" ? data : new TextDecoder().decode(data));
    };
    socket.onclose = () => this.moveOn();
  }

  /** Does not wait for the closing handshake, which a silent server never completes. */
  #close(): void {
    const socket = this.#socket;
    this.#socket = undefined;
    if (!socket) return;
    socket.onopen = socket.onmessage = socket.onclose = null;
    socket.close();
  }
}
