// The sockets of the mesh, which change while a page is open.
import { Store } from "ui";
import type { Agent } from "voxmesh";
import { can, request, type Schemas } from "../../platform/api";
import { hostsDigest } from "../../platform/stream";

/** Kept, so that a phone can be added while desk is down. */
export const sockets = new Store<Omit<Schemas["MeshLogin"], "token">>({
  pops: [],
  centre: [],
  hosts: "",
  ice_servers: [],
});

/** Also updates the sockets, so a hidden tab without a stream learns them when it renews its token. */
export async function requestLogin(role: "phone" | "supervision") {
  const login = await request(`GET /v1/me/${role}`, {});
  sockets.set(login);
  return login;
}

export function updateSockets(agent?: Agent) {
  agent?.setNodes(sockets.value.centre);
  agent?.phone?.setPops(sockets.value.pops);
}

hostsDigest.listeners.add(() => {
  const { hosts } = sockets.value;
  if (hosts && hosts !== hostsDigest.value)
    requestLogin(can("phone") ? "phone" : "supervision").catch(() => {});
});
