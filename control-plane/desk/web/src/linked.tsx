/** A person's text, in which web addresses are links that show where they lead. */
export const Linked = ({ text }: { text: string }) => (
  <>
    {text.split(/(https?:\/\/[!#-;=?-~]*[\w/])/).map((part, index) =>
      index % 2 ? (
        <a key={part} href={part} target="_blank" rel="noreferrer" dir="ltr">
          {part}
        </a>
      ) : (
        part
      ),
    )}
  </>
);
