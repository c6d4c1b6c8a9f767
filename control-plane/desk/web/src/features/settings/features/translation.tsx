// The translation engine: its address and key, and a sample that shows whether it works.
import { useState } from "preact/hooks";
import { Button, Callout, Card, dialog } from "ui";
import { useAction } from "ui/query";
import { request, type Schemas, useQuery } from "../../../platform/api";
import { DangerButton, Field, FormDialog, type Values } from "../../../platform/form";
import { language } from "../../../platform/language";
import { Failure, Loaded } from "../../../platform/page";
import { t } from "../language";
import { type EngineValues, engineDocument, putEngine, useEngineValues } from "./engines";
import { OnOff } from "./model";

function EngineDialog({ stored, onSaved }: { stored: EngineValues; onSaved: () => void }) {
  const save = async ({ text }: Values) => {
    const values = { url: text("url"), model: text("model"), region: text("region") };
    const keepsKey = !text("secret") && values.url === stored.url;
    await putEngine("translation", values, keepsKey ? undefined : text("secret"));
    onSaved();
  };
  return (
    <FormDialog title={t("Translation")} submit={t("Save and check")} onSubmit={save}>
      <Field
        label={t("Server address")}
        name="url"
        type="url"
        value={stored.url}
        hint={t(
          "It ends in /translate for LibreTranslate, or in /chat/completions for a chat model.",
        )}
        required
      />
      <Field
        label={t("Chat model")}
        name="model"
        value={stored.model}
        hint={t("Empty for LibreTranslate")}
      />
      <Field
        label={t("API key")}
        name="secret"
        type="password"
        autocomplete="new-password"
        hint={stored.url && t("An empty field keeps the key, unless the address changes.")}
      />
      <Field
        label={t("Region")}
        name="region"
        value={stored.region}
        hint={t("Only needed if your operator restricts where data may go.")}
      />
    </FormDialog>
  );
}

function Switch({ source }: { source: Schemas["EngineSource"] }) {
  const stored = useEngineValues("translation");
  const action = useAction(() => {});
  const [result, setResult] = useState<Schemas["SampleTranslation"]>();
  const check = () =>
    action.run(async () => {
      setResult(undefined);
      const body = { language: language === "en" ? "es" : language };
      setResult(await request("POST /v1/translation-checks", {}, body));
    });
  const edit = () => dialog.set(<EngineDialog stored={stored} onSaved={check} />);
  const isOn = source !== "none";
  return (
    <>
      {source === "configuration" && <p>{t("Your operator has set this in desk.toml.")}</p>}
      {source === "document" && <code class="long">{stored.url}</code>}
      {action.isBusy && <p role="status">{t("Please wait…")}</p>}
      {isOn && result && (
        <Callout tone="ok" icon="check">
          <code>{result.sample}</code> → <bdi>{result.text}</bdi>
        </Callout>
      )}
      {isOn && <Failure error={action.error} />}
      <div class="row wrap">
        {source !== "configuration" && (
          <Button kind={isOn ? "" : "primary"} onClick={edit}>
            {isOn ? t("Edit") : t("Enter an engine")}
          </Button>
        )}
        {isOn && <Button onClick={check}>{t("Check again")}</Button>}
        {source === "document" && (
          <DangerButton
            title={t("Turn off")}
            warning={t("The engine and its key are removed.")}
            run={() => request("DELETE /v1/documents/{kind}/{name}", engineDocument("translation"))}
          />
        )}
      </div>
    </>
  );
}

export function TranslationCard() {
  const query = useQuery("GET /v1/engines", {});
  const tools = query.data && <OnOff isOn={query.data.translation !== "none"} />;
  return (
    <Card title={t("Translation")} tools={tools}>
      <div class="padded stack">
        <p class="secondary">
          {t(
            "Agents and the bot answer in the customer's language. The engine receives the texts.",
          )}
        </p>
        <Loaded query={query}>{({ translation }) => <Switch source={translation} />}</Loaded>
      </div>
    </Card>
  );
}
