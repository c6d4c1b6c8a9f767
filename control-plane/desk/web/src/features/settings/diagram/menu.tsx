// The kinds of steps that a phone menu has, and their prompts.

import { languageName } from "../../../platform/format";
import { displayName, queueName } from "../../../platform/names";
import type { BodyProps } from "../editor/sections";
import { Labelled } from "../form/context";
import { asText, asTexts, asValues, type Json, type Values, withKey } from "../form/shape";
import { useReceivers, useSite } from "../form/sources";
import { describeWeek } from "../form/times";
import { t } from "../language";
import { PromptFile } from "../telephony/prompt-file";
import { changeLanguages, findUntranslated } from "../telephony/starters";
import { Diagram, type Grammar } from "./diagram";
import { inOneLanguage } from "./flow";

function Prompts(props: {
  step: Values;
  name: string;
  languages: string[];
  set: (step: Values) => void;
}) {
  const { step, name, languages, set } = props;
  const [say, play] = [asValues(step.say), asValues(step.play)];
  const change = (key: "say" | "play", tag: string, value?: string) => {
    const all = withKey(asValues(step[key]), tag, value || undefined);
    set(withKey(step, key, Object.keys(all).length > 0 ? all : undefined));
  };
  const { queues } = useSite();
  const hintOf = (tag: string) => {
    if (play[tag]) return t("The text is spoken only if the audio file cannot be played.");
    const [first = tag] = languages;
    const queue =
      tag !== first &&
      findUntranslated([asText(say[first]), asText(say[tag])], queues.map(queueName));
    return queue
      ? t("“{0}” is the name of a queue. Check that it suits this language.", queue)
      : undefined;
  };
  return [...new Set([...languages, ...Object.keys({ ...say, ...play })])].map((tag) => (
    <div key={tag} class="stack tight" data-language={tag}>
      <Labelled
        path={["steps", name, "say", tag]}
        names={[]}
        label={t("Prompt in {0}", languageName(tag))}
        hint={hintOf(tag)}
      >
        {(attributes) => (
          <textarea
            class="input"
            dir="auto"
            rows={3}
            value={asText(say[tag])}
            onInput={({ currentTarget }) => change("say", tag, currentTarget.value)}
            {...attributes}
          />
        )}
      </Labelled>
      <PromptFile url={asText(play[tag])} onChange={(url) => change("play", tag, url)} />
    </div>
  ));
}

const promptOf = (step: Values) => inOneLanguage(step.say) || (step.play ? t("Audio file") : "");

function summaryOf(step: Values) {
  const prompt = promptOf(step);
  const language = step.language && languageName(asText(step.language));
  return [
    queueName(asText(step.queue)),
    displayName("calendar", asText(step.calendar)),
    describeWeek(asText(step.hours)),
    language,
    ...asTexts(step.dial),
    prompt && `“${prompt}”`,
  ]
    .filter(Boolean)
    .join(" · ");
}

function exitsOf(step: Values) {
  const next = [
    [step.keys, t("No key")],
    [step.queue || step.dial, t("No answer")],
    [step.closed, t("When open")],
  ].find(([has]) => has);
  return [
    ...Object.keys(asValues(step.keys)).map((key) => ({ label: key, path: ["keys", key] })),
    { label: asText(next?.[1]), path: ["next"] },
    { label: t("When closed"), path: ["closed"] },
    { label: t("While waiting"), path: ["wait"] },
    { label: t("After the call"), path: ["after"] },
  ];
}

export function MenuDiagram(props: BodyProps) {
  const languages = asTexts(props.values.languages);
  const site = useSite();
  const {
    queues: [queue],
    calendar = "",
    voicemail,
  } = site;
  const { callback, survey } = useReceivers();
  const steps = Object.values(asValues(props.values.steps)).map(asValues);
  const kinds: Grammar["kinds"] = {
    keys: {
      title: "Ask for a key",
      icon: "keys",
      keys: "say all_languages keys seconds tries next",
      initial: { keys: {} },
    },
    queue: {
      title: "Queue",
      icon: "people",
      keys: "say queue record wait next closed after",
      initial: { queue },
    },
    voicemail: {
      title: "Voicemail",
      icon: "record",
      keys: "say voicemail seconds",
      initial: { voicemail },
    },
    dial: {
      title: "Ring a number",
      icon: "forward",
      keys: "say dial seconds next",
      initial: { dial: [] },
    },
    callback: { title: "Call-back", icon: "undo", keys: "say callback", initial: { callback } },
    redirect: {
      title: "Survey or voice app",
      icon: "link",
      keys: "redirect next",
      initial: { redirect: survey },
    },
    calendar: {
      title: "Opening hours",
      icon: "calendar",
      keys: "calendar next closed",
      initial: { calendar },
    },
    language: {
      title: "Set the language",
      icon: "globe",
      keys: "language next",
      initial: { language: languages.at(-1) },
    },
    say: { title: "Announcement", icon: "chat", keys: "say next", initial: {} },
  };
  const isWaiting = (name: string) => steps.some(({ wait }) => wait === name);
  const grammar: Grammar = {
    ...{ summaryOf, promptOf, exitsOf, keys: "languages", advanced: "language calendar closed" },
    kinds: {
      ...kinds,
      wait: { title: "While waiting", icon: "snooze", keys: "say keys seconds", initial: {} },
    },
    kindOf: (step, name) =>
      isWaiting(name) ? "wait" : (Object.keys(kinds).find((kind) => kind in step) ?? "say"),
    own: {
      keys: ["say", "play"],
      render: (step, name, set) => <Prompts {...{ step, name, languages, set }} />,
    },
  };
  const change = (key: string, value: Json) => {
    props.onChange(key, value);
    if (key === "languages")
      props.onUpdate("steps", (it) =>
        changeLanguages(asValues(it), languages, asTexts(value), site),
      );
  };
  return <Diagram {...props} grammar={grammar} onChange={change} />;
}
