// The public interface of voxmesh.js, described in docs/reference/voxmesh-js.md.
export {
  Agent,
  type AgentOptions,
  type AgentState,
  type Item,
  type MonitorMode,
  type PartyState,
  type TransferTarget,
} from "./agent";
export type { Call } from "./call";
export { VoxmeshError } from "./error";
export { Phone, type PhoneOptions } from "./phone";
