/** The servers cut off a client that is slower: 8 KiB/s. */
const BYTES_PER_MS_MIN = 8;

let pending = new AbortController();

/** Aborts every request of `fetchWithin`, which also closes its HTTP/1.1 connection. */
export function abortRequests() {
  pending.abort();
  pending = new AbortController();
}

/** Fetches with a timeout that grows with the body, and that does not cover the download of a file. */
export async function fetchWithin(timeoutMs: number, url: string, init: RequestInit) {
  const bytes = new Blob([(init.body ?? "") as BlobPart]).size;
  const timeout = AbortSignal.timeout(timeoutMs + Math.ceil(bytes / BYTES_PER_MS_MIN));
  const controller = new AbortController();
  const abort = () => controller.abort();
  timeout.addEventListener("abort", abort);
  pending.signal.addEventListener("abort", abort, { signal: timeout });
  const signal = init.signal
    ? AbortSignal.any([controller.signal, init.signal])
    : controller.signal;
  const response = await fetch(url, { ...init, signal });
  const isFile = response.ok && !response.headers.get("content-type")?.includes("json");
  if (isFile) timeout.removeEventListener("abort", abort);
  return response;
}
