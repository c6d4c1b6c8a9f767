import { followLinks as follow, Store } from "ui/router";

export { address, navigate, Store, useParam, useStore } from "ui/router";

/** The text that is searched for. It may be a telephone number, so it stays out of the history. */
export const privateSearch = new Store("");

export const followLinks = () =>
  follow((link, href) => {
    // A search outlasts a visit to one of its calls, for the Back button.
    if (!href.startsWith("/calls/")) privateSearch.set(link.dataset.search ?? "");
  });
