// The chosen devices, which a browser remembers, and the sounds that play on them.
import { Store } from "ui";
import { sleep } from "ui/query";
import { createChime, createRinger } from "ui/ring";
import { SavedStore } from "../../platform/saved";

export type Role = "microphone" | "speaker" | "ringer";
/** The label names the device while it is unplugged. An empty id is the system's default. */
type Device = { id: string; label: string };

const CHIME_PAUSE_MS = 1500;
const UNUSED_TAB_DELAY_MS = 200;
const DEFAULT: Device = { id: "", label: "" };

export const canChooseOutput = "setSinkId" in HTMLMediaElement.prototype;
export const chosenDevices = new SavedStore<Record<Role, Device>>(localStorage, "devices", {
  microphone: DEFAULT,
  speaker: DEFAULT,
  ringer: DEFAULT,
});
export const sounds = new SavedStore(localStorage, "sounds", { messages: true });
/** Empty until the page may use a microphone. */
export const connectedDevices = new Store<MediaDeviceInfo[]>([]);

export function devicesFor(role: Role): Device[] {
  const wanted = role === "microphone" ? "audioinput" : "audiooutput";
  return connectedDevices.value
    .filter(({ kind, deviceId }) => kind === wanted && deviceId !== "default")
    .map(({ deviceId, label }) => ({ id: deviceId, label }));
}

export function isUnplugged(role: Role): boolean {
  const { id } = chosenDevices.value[role];
  const isKnown = id !== "" && connectedDevices.value.length > 0;
  return isKnown && !devicesFor(role).some((device) => device.id === id);
}

export function chooseDevice(role: Role, id: string) {
  const device = devicesFor(role).find((device) => device.id === id) ?? DEFAULT;
  chosenDevices.set({ ...chosenDevices.value, [role]: device });
}

const outputs = new Map<HTMLAudioElement, Role>();

/** Plays an element on the chosen device, or on the default one while that is missing. */
export function routeOutput(element: HTMLAudioElement, role: Role = "speaker") {
  if (!canChooseOutput) return;
  const id = isUnplugged(role) ? "" : chosenDevices.value[role].id;
  element
    .setSinkId(id)
    .catch(() => element.setSinkId(""))
    .catch(() => {});
}

/** Returns an element that lasts as long as the page, and follows the choice of its device. */
export function createOutput(id: string, role: Role): HTMLAudioElement {
  const element = Object.assign(new Audio(), { id });
  document.body.after(element);
  outputs.set(element, role);
  return element;
}

function routeOutputs() {
  for (const [element, role] of outputs) routeOutput(element, role);
}

/** Call it also when a microphone has opened, as browsers hide the devices until then. */
export async function listDevices() {
  const devices = await navigator.mediaDevices?.enumerateDevices().catch(() => []);
  connectedDevices.set(devices?.filter(({ deviceId }) => deviceId) ?? []);
}

export const speaker = createOutput("speaker", "speaker");
export const ring = createRinger(createOutput("ringer", "ringer"));
export const ringBack = createRinger(createOutput("ringback", "speaker"));
const chime = Object.assign(createOutput("chime", "ringer"), { src: createChime() });
export const testTones = {
  speaker: createRinger(createOutput("speaker-test", "speaker")),
  ringer: createRinger(createOutput("ringer-test", "ringer")),
};

/** Plays the sound of a new message, unless this tab or another has just done so. */
export async function chimeOnce() {
  if (!sounds.value.messages) return;
  // A browser may refuse sounds until the first click, so a tab that has had one goes first.
  if (!navigator.userActivation?.hasBeenActive) await sleep(UNUSED_TAB_DELAY_MS);
  const play = () =>
    chime.play().then(
      () => sleep(CHIME_PAUSE_MS),
      () => {},
    );
  if (!navigator.locks) return play();
  await navigator.locks.request("chime", { ifAvailable: true }, (lock) => lock && play());
}

chosenDevices.listeners.add(routeOutputs);
connectedDevices.listeners.add(routeOutputs);
navigator.mediaDevices?.addEventListener("devicechange", listDevices);
listDevices();
