/** Rejects a user name or an escape before the path, as in https://bank.example@other.example. */
const showsHost = (address: string) => /^https?:\/\/[\w.:[\]-]+([/?#]|$)/.test(address);

/** Splits a person's text, and makes links of the web addresses that show where they lead. */
export const withLinks = <Link>(text: string, link: (address: string) => Link) =>
  text
    .split(/(https?:\/\/[!#-;=?-~]*[\w/])/)
    .map((part, index) => (index % 2 && showsHost(part) ? link(part) : part));
