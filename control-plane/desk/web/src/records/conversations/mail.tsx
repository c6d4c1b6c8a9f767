// The parts of a conversation that only e-mail has.
import type { Schemas } from "../../platform/api";
import { Linked } from "../../platform/linked";

export const MailMessage = ({ message }: { message: Schemas["MessageView"] }) => (
  <p class="lines" dir="auto">
    <Linked text={message.text} />
  </p>
);

export const RecipientFields = (_: {
  mail: Schemas["MailView"];
  value: Schemas["Recipients"] | null;
  onChange: (value: Schemas["Recipients"]) => void;
}) => null;

export const Markdown = ({ text }: { text: string }) => <p class="lines">{text}</p>;
