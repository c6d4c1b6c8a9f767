// The dialog in which an agent chooses and tests devices, and allows notifications.
import { useEffect, useState } from "preact/hooks";
import { Button, Callout, type Children, Dialog, Meter, Select, useStore } from "ui";
import { openMicrophone } from "voxmesh";
import { t } from "../../platform/language";
import {
  canChooseOutput,
  chooseDevice,
  chosenDevices,
  connectedDevices,
  devicesFor,
  listDevices,
  type Role,
  sounds,
  testTones,
} from "../../records/tickets/audio";
import { describeError } from "../../records/tickets/names";
import { notificationPermission } from "../../records/tickets/notifications";
import { loudness } from "./level";

const LEVEL_INTERVAL_MS = 50;
const TEST_TONE_MS = 1200;

/** Reports the microphone's level, from 0 to 1, until `signal` aborts. */
async function measure(deviceId: string, signal: AbortSignal, report: (level: number) => void) {
  const stream = await openMicrophone(deviceId);
  const context = new AudioContext();
  const analyser = context.createAnalyser();
  const samples = new Float32Array(analyser.fftSize);
  context.createMediaStreamSource(stream).connect(analyser);
  const timer = setInterval(() => {
    analyser.getFloatTimeDomainData(samples);
    report(loudness(Math.max(...samples.map(Math.abs))));
  }, LEVEL_INTERVAL_MS);
  const stop = () => {
    clearInterval(timer);
    for (const track of stream.getTracks()) track.stop();
    void context.close();
  };
  if (signal.aborted) stop();
  else signal.addEventListener("abort", stop);
}

function DeviceField(props: { kind: Role; label: string; children: Children }) {
  const { kind, label } = props;
  const chosen = useStore(chosenDevices)[kind];
  useStore(connectedDevices);
  const options: Record<string, string> = { "": t("System default") };
  for (const { id, label } of devicesFor(kind)) options[id] = label;
  options[chosen.id] ??= t("{0} (not connected)", chosen.label);
  return (
    <div class={`field device ${kind}`}>
      <span>{label}</span>
      <div class="row">
        {kind === "microphone" || canChooseOutput ? (
          <Select
            label={label}
            options={options}
            value={chosen.id}
            onChange={(id) => chooseDevice(kind, id)}
          />
        ) : (
          <p class="secondary">{t("This browser plays only on the system's default device.")}</p>
        )}
        {props.children}
      </div>
    </div>
  );
}

function MicrophoneField() {
  const { id } = useStore(chosenDevices).microphone;
  useStore(connectedDevices);
  const connected = devicesFor("microphone").map((device) => device.id);
  const [level, setLevel] = useState(0);
  const [error, setError] = useState("");
  useEffect(() => {
    const measuring = new AbortController();
    setLevel(0);
    setError("");
    measure(id, measuring.signal, setLevel).then(
      listDevices,
      (error) => measuring.signal.aborted || setError(describeError(error)),
    );
    return () => measuring.abort();
  }, [id, connected.join()]);
  return (
    <>
      <DeviceField kind="microphone" label={t("Microphone")}>
        <Meter share={level} tone="ok" />
      </DeviceField>
      {error && <Callout tone="danger">{error}</Callout>}
    </>
  );
}

function OutputField({ kind, label }: { kind: "speaker" | "ringer"; label: string }) {
  const [isPlaying, setPlaying] = useState(false);
  useEffect(() => {
    if (!isPlaying) return;
    testTones[kind](true);
    const timer = setTimeout(() => setPlaying(false), TEST_TONE_MS);
    return () => {
      clearTimeout(timer);
      testTones[kind](false);
    };
  }, [isPlaying]);
  return (
    <DeviceField kind={kind} label={label}>
      <Button kind="large" icon="play" disabled={isPlaying} onClick={() => setPlaying(true)}>
        {t("Play a tone")}
      </Button>
    </DeviceField>
  );
}

const SoundField = () => (
  <label class="row check">
    <input
      type="checkbox"
      checked={useStore(sounds).messages}
      onChange={({ currentTarget }) => sounds.set({ messages: currentTarget.checked })}
    />
    {t("Play a sound for new messages and mentions")}
  </label>
);

function NotificationField() {
  const [permission, setPermission] = useState(notificationPermission);
  if (!permission) return null;
  const texts = {
    granted: t("Offers and messages appear on the desktop while you are in another window."),
    denied: t("Notifications are blocked. Allow them in the browser's address bar."),
    default: t("See offers and messages while you are in another window."),
  };
  return (
    <div class="field device">
      <span>{t("Notifications")}</span>
      <div class="row">
        <p class="secondary">{texts[permission]}</p>
        {permission === "default" && (
          <Button kind="large" onClick={() => Notification.requestPermission().then(setPermission)}>
            {t("Allow")}
          </Button>
        )}
      </div>
    </div>
  );
}

/** An agent who only writes has just a ringer. */
export const DevicesDialog = ({ takesCalls }: { takesCalls: boolean }) => (
  <Dialog title={t("Audio and notifications")}>
    <div class="stack padded">
      {takesCalls && <MicrophoneField />}
      {takesCalls && <OutputField kind="speaker" label={t("Speaker")} />}
      <OutputField kind="ringer" label={t("Ringer")} />
      <SoundField />
      <NotificationField />
    </div>
  </Dialog>
);
