// A rule as When, If and Then.
import type { Children } from "ui";
import type { BodyProps } from "../editor/sections";
import { Field, Folded, Grid } from "../form/field";
import { asValues, type Fields, type Json, withKey } from "../form/shape";
import { t } from "../language";
import { isRuleEvent, type PlainSteps, readSteps, writeSteps } from "./steps";

const IDLE = "conversation.idle";
const IDLE_MINUTES = 1440;
const UPSET = "conversation.upset";
const USUAL_FILTERS = ["channel", "queue", "status", "priority", "label"];

const Section = (props: { title: string; children: Children }) => (
  <section class="stack form-section">
    <h2>{props.title}</h2>
    {props.children}
  </section>
);

function When({ fields, values, onChange }: BodyProps) {
  const options = fields.on?.type === "choice" ? fields.on.options.filter(isRuleEvent) : [];
  const change = (key: string, value: Json) => {
    onChange(key, value);
    if (key === "on") onChange("idle_minutes", value === IDLE ? IDLE_MINUTES : undefined);
  };
  return (
    <Grid
      fields={{ ...fields, on: { type: "choice", options, takesNumber: false } }}
      only={values.on === IDLE || "idle_minutes" in values ? ["on", "idle_minutes"] : ["on"]}
      {...{ values, path: [], names: ["flow"] }}
      onChange={change}
    />
  );
}

function If({ fields, values, onChange }: BodyProps) {
  const filterFields: Fields = fields.filter?.type === "object" ? fields.filter.fields : {};
  const filter = asValues(values.filter);
  const own = { fields, values, onChange, path: [], names: ["flow"] };
  const filters = {
    ...{ fields: filterFields, values: filter, path: ["filter"], names: ["flow", "filter"] },
    onChange: (key: string, value: Json) => onChange("filter", withKey(filter, key, value)),
  };
  const rest = Object.keys(filterFields).filter((key) => !USUAL_FILTERS.includes(key));
  return (
    <>
      <p class="secondary">{t("Every condition that you fill in must hold.")}</p>
      <Grid {...own} only={["subject", "words", "sender"]} />
      <Grid {...filters} only={USUAL_FILTERS} />
      <Folded
        title={t("Advanced")}
        paths={[["when"], ...rest.map((key) => ["filter", key])]}
        isOpen={"when" in values || rest.some((key) => key in filter)}
      >
        <Grid {...filters} only={rest} />
        <Grid {...own} only={["when"]} />
      </Folded>
    </>
  );
}

function Then({ values, onChange }: BodyProps) {
  const steps = readSteps(values.steps);
  if (!steps) return null;
  const set = (part: Partial<PlainSteps>) => onChange("steps", writeSteps({ ...steps, ...part }));
  return (
    <div class="fields">
      <Field
        shape={{ type: "json" }}
        path={["steps", steps.changeStep, "change"]}
        names={["flow", "steps", "change"]}
        value={steps.change}
        onChange={(change) => set({ change: asValues(change) })}
      />
      <Field
        shape={{ type: "text", isOptional: true }}
        path={["steps", "start", "say"]}
        names={["flow", "steps", "say"]}
        label={t("Message to the customer (optional)")}
        value={steps.say}
        onChange={(say) => set({ say })}
      />
    </div>
  );
}

export function RuleForm(props: BodyProps) {
  const { fields, values, onChange } = props;
  return (
    <>
      <section class="stack form-section">
        {props.nameField}
        <Grid {...{ fields, values, onChange }} only={["is_paused"]} path={[]} names={["flow"]} />
      </section>
      <Section title={t("When")}>
        <When {...props} />
        {values.on === UPSET && (
          <p class="small muted">
            {t("Noticing upset customers needs the bot's model, which is in Settings, Features.")}
          </p>
        )}
      </Section>
      <Section title={t("If")}>
        <If {...props} />
      </Section>
      <Section title={t("Then")}>
        <Then {...props} />
      </Section>
    </>
  );
}
