/** Returns nothing if the import fails or hangs, so that a page can go on in English. */
export function download<Module>(loading: Promise<Module> | undefined, timeoutMs = 10_000) {
  const timeout = new Promise<never>((_, reject) =>
    AbortSignal.timeout(timeoutMs).addEventListener("abort", reject),
  );
  return Promise.race([loading, timeout]).catch(() => undefined);
}
