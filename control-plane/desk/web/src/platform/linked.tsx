import { withLinks } from "./links";

/** A person's text, in which web addresses are links. */
export const Linked = ({ text }: { text: string }) => (
  <>
    {withLinks(text, (address) => (
      <a key={address} href={address} target="_blank" rel="noreferrer" dir="ltr">
        {address}
      </a>
    ))}
  </>
);
