// What an administrator turns on: the bot's model, call recording and translation.
import { Button, Card, dialog } from "ui";
import { request, type Schemas, useQuery } from "../../../platform/api";
import { DangerButton, FormDialog } from "../../../platform/form";
import { Loaded } from "../../../platform/page";
import { t } from "../language";
import { ModelCard, OnOff } from "./model";
import { TranslationCard } from "./translation";

const setRecording = (is_on: boolean) => request("PUT /v1/recording", {}, { is_on });

const RecordingDialog = () => (
  <FormDialog
    title={t("Record calls")}
    submit={t("Record calls")}
    onSubmit={() => setRecording(true)}
  >
    <p>
      {t(
        "Callers are not told automatically. Say in each menu's greeting that calls are recorded.",
      )}
    </p>
  </FormDialog>
);

function RecordingSwitch({ recording_menus, other_menus }: Schemas["RecordingState"]) {
  const isOn = recording_menus.length > 0;
  return (
    <>
      {isOn && (
        <p>
          <a href="/menus">
            {t(
              "Menus that record: {0} of {1}",
              recording_menus.length,
              new Set([...recording_menus, ...other_menus]).size,
            )}
          </a>
        </p>
      )}
      <div class="row wrap">
        {(!isOn || other_menus.length > 0) && (
          <Button kind="primary" onClick={() => dialog.set(<RecordingDialog />)}>
            {t("Record calls")}
          </Button>
        )}
        {isOn && (
          <DangerButton
            title={t("Turn off")}
            warning={t("New calls are not recorded. Earlier recordings stay.")}
            run={() => setRecording(false)}
          />
        )}
      </div>
    </>
  );
}

function RecordingCard() {
  const query = useQuery("GET /v1/recording", {});
  const tools = query.data && <OnOff isOn={query.data.recording_menus.length > 0} />;
  return (
    <Card title={t("Call recording")} tools={tools}>
      <div class="padded stack">
        <p class="secondary">
          {t("Calls to your queues are recorded, encrypted, and kept until their retention ends.")}
        </p>
        <Loaded query={query}>{(state) => <RecordingSwitch {...state} />}</Loaded>
      </div>
    </Card>
  );
}

export const Features = () => (
  <>
    <ModelCard />
    <RecordingCard />
    <TranslationCard />
  </>
);
