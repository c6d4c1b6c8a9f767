// Which work an agent is offered while handling other work.
import { Editor } from "../editor/editor";
import type { BodyProps } from "../editor/sections";
import { asTexts, asValues } from "../form/shape";
import { type Message, t } from "../language";

/** What a channel without an entry blocks: `Centre::blocks` of proto/src/centre. */
const DEFAULTS: Record<string, string[]> = { voice: ["chat", "email"], chat: ["voice"] };

/** The channel of the agent's work, and that of the offer. */
const CHOICES: [string, string, Message][] = [
  ["chat", "voice", "Calls ring while an agent has a chat"],
  ["email", "voice", "Calls ring while an agent has an open e-mail"],
  ["voice", "chat", "Chats are offered during a call"],
  ["voice", "email", "E-mail is assigned during a call"],
];

function Choices({ values, onChange }: BodyProps) {
  const channels = asValues(values.channels);
  const blocksOf = (held: string) =>
    channels[held] ? asTexts(asValues(channels[held]).blocks) : (DEFAULTS[held] ?? []);
  const allow = (held: string, offered: string, isAllowed: boolean) => {
    const others = blocksOf(held).filter((name) => name !== offered);
    onChange("channels", {
      ...channels,
      [held]: { blocks: isAllowed ? others : [...others, offered] },
    });
  };
  return (
    <section class="stack form-section">
      {CHOICES.map(([held, offered, label]) => (
        <label key={label} class="row check">
          <input
            type="checkbox"
            name={`${held}-${offered}`}
            checked={!blocksOf(held).includes(offered)}
            onChange={({ currentTarget }) => allow(held, offered, currentTarget.checked)}
          />
          {t(label)}
        </label>
      ))}
      <p class="small muted">
        {t("Chats include SMS and messengers. A voicemail never keeps calls from ringing.")}
      </p>
    </section>
  );
}

export const Blending = () => (
  <Editor kind="centre" name="settings" title={t("Work at the same time")} Body={Choices} />
);
