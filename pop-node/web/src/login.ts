import { everyTick } from "./clock";
import { VoxmeshError } from "./error";

const RENEW_MS = 300_000;
const RETRY_MS = 5_000;

/** The claims that the page needs. Only servers verify them. */
export interface Claims {
  aud: string;
  sub: string;
  exp: number;
  phone?: string | null;
  only_app?: string | null;
}

export interface LoginOptions {
  token: string;
  /** Fetches a new token for the same user. */
  renewToken?: () => Promise<string>;
}

function readClaims(token: string): Claims {
  try {
    const payload = /^[\w-]+\.([\w-]+)\.[\w-]*$/.exec(token)?.[1] ?? "";
    const claims = JSON.parse(atob(payload.replaceAll("-", "+").replaceAll("_", "/")));
    // Both names become part of a SIP URI.
    const isName = (name: unknown) => typeof name === "string" && /^[\w.-]+$/.test(name);
    if (isName(claims.aud) && isName(claims.sub) && Number.isFinite(claims.exp)) return claims;
  } catch {}
  throw new VoxmeshError("token_malformed", "The token is not a JWT with aud, sub and exp.");
}

/** A user's current token. Fires `change` when it is replaced. */
export class Login extends EventTarget {
  #token: string;
  #claims: Claims;
  #renewInMs: number;
  #isRenewing = false;

  constructor(options: LoginOptions, signal: AbortSignal) {
    super();
    this.#token = options.token;
    this.#claims = readClaims(options.token);
    this.#renewInMs = this.#renewalDelay();
    const { renewToken } = options;
    if (!renewToken) return;
    everyTick(signal, (elapsedMs) => {
      this.#renewInMs -= elapsedMs;
      if (this.#renewInMs <= 0 && !this.#isRenewing) void this.#renew(renewToken);
    });
  }

  get token(): string {
    return this.#token;
  }

  get claims(): Claims {
    return this.#claims;
  }

  setToken(token: string): void {
    const claims = readClaims(token);
    if (claims.sub !== this.#claims.sub || claims.aud !== this.#claims.aud) {
      throw new VoxmeshError("token_subject", "The new token is for another user or trunk.");
    }
    const isNew = token !== this.#token;
    this.#token = token;
    this.#claims = claims;
    this.#renewInMs = this.#renewalDelay();
    if (isNew) this.dispatchEvent(new Event("change"));
  }

  /** Returns the error for a server's refusal, and renews an expired or revoked token without delay. */
  refused(code: string, detail: string): VoxmeshError {
    if (code === "token_foreign") {
      const message = `No key of the trunk ${this.#claims.aud} has signed this token. Get a new one.`;
      return new VoxmeshError(code, message);
    }
    const state = { token_expired: "has expired", token_revoked: "was revoked" }[code];
    if (!state) return new VoxmeshError(code, `Login refused: ${detail}`);
    this.#renewInMs = Math.min(this.#renewInMs, 1_000);
    return new VoxmeshError(code, `The token ${state}. Sign in with a new one.`);
  }

  #renewalDelay(): number {
    const halfLifeMs = (this.#claims.exp * 1_000 - Date.now()) / 2;
    return Math.max(RETRY_MS, Math.min(RENEW_MS, halfLifeMs));
  }

  async #renew(renewToken: () => Promise<string>): Promise<void> {
    this.#isRenewing = true;
    try {
      this.setToken(await renewToken());
    } catch (error) {
      console.warn("voxmesh.js could not renew the token", error);
      this.#renewInMs = RETRY_MS;
    }
    this.#isRenewing = false;
  }
}
