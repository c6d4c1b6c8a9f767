// The page that chaos/src/peers/browser drives through the global `lab`.
import { Agent, type Phone } from "voxmesh";
import { Meter } from "./audio";
import { jssip, type Options, sipjs, type TestPhone, voxmesh } from "./phones";

const LIBRARIES = { voxmesh, jssip, sipjs };

const phones: Record<string, TestPhone & { phone?: Phone }> = {};
const meters: Record<string, Meter> = {};
const agents: Record<string, Agent> = {};

function addPhone(library: keyof typeof LIBRARIES, options: Options): void {
  const meter = new Meter();
  meters[options.user] = meter;
  phones[options.user] = LIBRARIES[library](options, meter);
}

function addAgent(user: string, nodes: string[], autoAnswer: boolean): void {
  const phone = phones[user]?.phone;
  if (!phone) throw new Error(`${user} has no phone of voxmesh.js`);
  agents[user] = new Agent({ phone, nodes, autoAnswer });
}

// Browsers offer all their addresses only to a page that has the microphone.
const permission = await navigator.mediaDevices.getUserMedia({
  audio: { echoCancellation: false, noiseSuppression: false, autoGainControl: false },
});
Object.assign(globalThis, {
  lab: { phones, meters, agents, addPhone, addAgent, permission },
});
