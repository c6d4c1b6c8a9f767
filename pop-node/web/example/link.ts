const LOOPBACK = /^wss?:\/\/(localhost|127(\.\d{1,3}){3}|\[::1\])(:\d+)?(\/|$)/;

/**
 * Returns whether a link names only servers on this machine. Any other link waits for a click:
 * its author can ring the page and have it answer, and the browser remembers the microphone.
 */
export function isLocal(link: URLSearchParams, ownNode: string): boolean {
  const urls = [ownNode, ...link.getAll("pop"), ...link.getAll("centre")];
  return urls.every((url) => LOOPBACK.test(url));
}
