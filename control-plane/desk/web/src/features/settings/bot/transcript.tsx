// One turn of a simulated conversation: what the bot says, and why.

import { Badge, Button, type Children, Icon, type IconName, Meter, Properties } from "ui";
import { can } from "../../../platform/api";
import { ServerText } from "../../../platform/language/server";
import { displayName, queueName } from "../../../platform/names";
import { useActionsSummary } from "../../../records/conversations/actions";
import { t } from "../language";
import { articleHref, expectationsOf, flowHref, type Step } from "./names";

export interface Turn {
  /** A flow that was started by its button has none. */
  say?: string;
  steps: Step[];
  /** Of the flow that waits for an answer. */
  variables?: Record<string, unknown>;
}

type StepOf<K> = Extract<Step, { kind: K }>;

function Sources({ matches, used }: StepOf<"search"> & { used?: string }) {
  if (matches.length === 0) return null;
  return (
    <div class="inset why">
      <div class="row">
        <span class="label">{t("Sources")}</span>
        <span class="label push">{t("Match")}</span>
      </div>
      {matches.map(({ name, title, is_flow, score }) => (
        <div key={`${is_flow}${name}`} class="row">
          <Icon name={is_flow ? "route" : "book"} kind="small muted" />
          <a
            class="medium truncate"
            href={is_flow ? (can("admin") ? flowHref(name) : undefined) : articleHref(name)}
          >
            <bdi>{title || displayName("flow", name)}</bdi>
          </a>
          {name === used && <span class="ok toned">{t("Used")}</span>}
          <span class="push" />
          <Meter share={Math.max(0, score)} tone={name === used ? undefined : "idle"} />
          <span class="num">{score.toFixed(2)}</span>
        </div>
      ))}
    </div>
  );
}

function Event(props: { icon: IconName; title: string; badge?: Children; children?: Children }) {
  return (
    <div class="inset why">
      <div class="row wrap">
        <Icon name={props.icon} kind="small muted" />
        <b class="grow">{props.title}</b>
        {props.badge}
      </div>
      {props.children}
    </div>
  );
}

function Call({ action, input, response, is_confirmed }: StepOf<"call">) {
  const inputs = Object.entries(input).map(([name, value]) => `${name} = ${value}`);
  return (
    <Event
      icon="bolt"
      title={t("Action: {0}", action)}
      badge={is_confirmed && <Badge tone="ok" word={t("Confirmed by the customer")} />}
    >
      <Properties
        of={{
          [t("Inputs")]: inputs.length > 0 && <code class="lines">{inputs.join("\n")}</code>,
          [t("Result")]: response
            ? t("Simulated. A test reaches no connector.")
            : t("It has failed, because there is no example response."),
        }}
      />
    </Event>
  );
}

function Change({ actions }: StepOf<"change">) {
  const summary = useActionsSummary()(actions);
  return (
    <Event icon="inbox" title={t("Change the conversation")}>
      {summary}
    </Event>
  );
}

function StepView({ step }: { step: Step }) {
  switch (step.kind) {
    case "say":
      return (
        <p class="bubble lines">
          {step.text}
          {step.source?.is_generated && <span class="tag">{t("Written by the model")}</span>}
        </p>
      );
    case "call":
      return <Call {...step} />;
    case "flow":
      return <Event icon="route" title={t("Starts {0}", displayName("flow", step.name))} />;
    case "case":
      return (
        <Event icon="case" title={t("Case")}>
          {step.subject}
        </Event>
      );
    case "change":
      return <Change {...step} />;
    case "approval":
      return (
        <Event icon="shield" title={t("The test assumes an approval")}>
          {step.text}
        </Event>
      );
    case "wait":
      return <Event icon="snooze" title={t("The test skips a wait")} />;
    case "handover":
      return (
        <Event
          icon="headset"
          title={t("Hands over")}
          badge={step.queue && <span class="tag">{queueName(step.queue)}</span>}
        >
          <p class="lines secondary">
            <ServerText text={step.note} />
          </p>
        </Event>
      );
    default:
      return null;
  }
}

export function Variables({ variables = {} }: Pick<Turn, "variables">) {
  const entries = Object.entries(variables).filter(([, value]) => value !== "");
  if (entries.length === 0) return null;
  const shown = entries.map(([name, value]) => [
    name,
    <code key={name}>{JSON.stringify(value)}</code>,
  ]);
  return (
    <Event icon="tag" title={t("Variables")}>
      <Properties of={Object.fromEntries(shown)} />
    </Event>
  );
}

/** Without `onChoose`, its choices are past. */
export function TurnView({ say, steps, onChoose }: Turn & { onChoose?: (text: string) => void }) {
  const { answers, starts } = expectationsOf(steps);
  const search = steps.findLast((step) => step.kind === "search");
  const choices = steps.findLast((step) => step.kind === "say")?.choices ?? [];
  return (
    <>
      {say && <p class="bubble own lines">{say}</p>}
      {steps.map((step, index) => (
        <StepView key={index} step={step} />
      ))}
      {choices.length > 0 && (
        <div class="row wrap">
          {choices.map((choice) => (
            <Button key={choice} disabled={!onChoose} onClick={() => onChoose?.(choice)}>
              <bdi class="truncate">{choice}</bdi>
            </Button>
          ))}
        </div>
      )}
      {search && <Sources {...search} used={answers ?? starts} />}
    </>
  );
}
