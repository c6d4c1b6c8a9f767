import { Button } from "ui";
import { t } from "../../platform/language";
import { mayCall, placeCall } from "./dialling";
import { command, useAgent } from "./phone";

interface Props {
  number: string;
  formatted?: string;
  onCall?: () => void;
}

/** A customer's number or address. It is a button that calls it, if this user can. */
export function NumberLink({ number, formatted = number, onCall }: Props) {
  const agent = useAgent();
  const text = <bdi>{formatted}</bdi>;
  if (!agent?.phone || !mayCall(number)) return text;
  return (
    <Button
      kind="link number"
      icon="phone"
      label={t("Call {0}", formatted)}
      onClick={() => command(placeCall(agent, { number }).then(onCall))}
    >
      {text}
    </Button>
  );
}
