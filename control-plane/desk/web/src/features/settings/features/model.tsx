// The built-in model: its switch, and how far the download and the indexing are.
import { Button, Callout, Card, dialog, Meter, Status } from "ui";
import { LIVE, SLOW, useAction } from "ui/query";
import { can, request, type Schemas, useQuery } from "../../../platform/api";
import { DangerButton, Field, FormDialog, type Values } from "../../../platform/form";
import { Failure, Loaded } from "../../../platform/page";
import { type Message, t } from "../language";
import { engineDocument, putEngine, useEngineValues } from "./engines";

const MEGABYTE = 1_000_000;
const FAILURES: Record<Schemas["DownloadFailureCause"], Message> = {
  network: "The server cannot download the model. Enter a mirror, or wait for the next attempt.",
  interrupted: "The download was interrupted. It continues within a minute.",
  hash: "The downloaded file is not the model. Enter another mirror.",
  foreign: "The model's folder has other files. Ask your operator to delete them.",
  disk: "The model cannot be saved. Ask your operator for 500 MB of disk space.",
};

function Download({ download }: { download: Schemas["ModelDownload"] }) {
  const { instance, bytes, total_bytes, failure } = download;
  const [done = 0, total = 0] = [bytes, total_bytes].map((it) => Math.round(it / MEGABYTE));
  return failure ? (
    <Callout tone="danger">
      {t(FAILURES[failure.cause])} <code class="long">{`${instance}: ${failure.message}`}</code>
    </Callout>
  ) : (
    <p class="row wrap" role="status" title={instance}>
      {t("Downloading: {0} of {1} MB", done, total)}
      <Meter share={bytes / total_bytes} tone="ok" />
    </p>
  );
}

function MirrorDialog({ hub }: { hub?: string }) {
  const save = ({ text }: Values) => putEngine("embeddings", { hub: text("hub") });
  return (
    <FormDialog title={t("Use a mirror")} submit={t("Download")} onSubmit={save}>
      <Field
        label={t("Server address")}
        name="hub"
        type="url"
        value={hub}
        hint={t("A mirror of huggingface.co, if the server cannot reach that. Files are verified.")}
      />
    </FormDialog>
  );
}

function Switch({ state }: { state: Schemas["EngineStates"] }) {
  const { embeddings, has_model, downloads } = state;
  const action = useAction();
  const { hub } = useEngineValues("embeddings");
  const lacksVectors = useQuery("GET /v1/bot", has_model ? {} : null, LIVE).data?.lacks_vectors;
  const isOff = embeddings === "none";
  const hasFailed = downloads.some(({ failure }) => failure);
  const turnOn = () => action.run(() => putEngine("embeddings", { hub }));
  return (
    <>
      {embeddings === "configuration" && <p>{t("Your operator has set this in desk.toml.")}</p>}
      {downloads.map((download) => (
        <Download key={download.instance} download={download} />
      ))}
      {!isOff && !has_model && downloads.length === 0 && <p role="status">{t("Please wait…")}</p>}
      {has_model && lacksVectors && (
        <p role="status">
          {t("The articles are being indexed.")} <a href="/settings/health">{t("Health")}</a>
        </p>
      )}
      <Failure error={action.error} />
      <div class="row wrap">
        {(isOff || hasFailed) && (
          <>
            <Button kind="primary" disabled={action.isBusy} onClick={turnOn}>
              {isOff ? t("Download and turn on") : t("Try again")}
            </Button>
            <Button onClick={() => dialog.set(<MirrorDialog hub={hub} />)}>
              {t("Use a mirror")}
            </Button>
          </>
        )}
        {embeddings === "document" && (
          <DangerButton
            title={t("Turn off")}
            warning={t("The bot then compares only words.")}
            run={() => request("DELETE /v1/documents/{kind}/{name}", engineDocument("embeddings"))}
          />
        )}
      </div>
    </>
  );
}

export const OnOff = ({ isOn }: { isOn?: boolean }) =>
  isOn ? <Status tone="ok" word={t("On")} /> : <Status tone="idle" word={t("Off")} />;

export function ModelCard() {
  const query = useQuery("GET /v1/engines", {}, LIVE);
  return (
    <Card title={t("The bot's model")} tools={query.data && <OnOff isOn={query.data.has_model} />}>
      <div class="padded stack">
        <p class="secondary">
          {t(
            "With it, the bot understands other wordings and languages. It takes 480 MB, and runs on your own server.",
          )}{" "}
          {t("Noticing upset customers also needs it.")}
        </p>
        <Loaded query={query}>{(state) => <Switch state={state} />}</Loaded>
      </div>
    </Card>
  );
}

/** For the Bot page. */
export function MissingModel() {
  const state = useQuery("GET /v1/engines", {}, SLOW).data;
  if (!state || state.has_model) return null;
  return (
    <Callout tone="warn">
      {t("The bot's model is missing, so the bot compares only words and misses many questions.")}{" "}
      {can("admin") ? (
        <a href="/settings/features">{t("Set up")}</a>
      ) : (
        t("An administrator can turn it on.")
      )}
    </Callout>
  );
}
