// Queues, agents and waiting calls as the router has them. The page talks to the centre socket itself.
import { useEffect, useState } from "preact/hooks";
import { LIVE } from "ui/query";
import { Agent, type Message, type QueueStatus, type WaitingTicket } from "voxmesh";
import { requestLogin, sockets, updateSockets } from "../../records/tickets/hosts";

const RETRY_MS = 3000;

export type WatchedAgent = Extract<Message, { type: "agents" }>["agents"][number];

export interface Centre {
  socket?: Agent;
  error?: string;
  queues: Map<string, QueueStatus>;
  agents: Map<string, WatchedAgent>;
  waiting: WaitingTicket[];
}

async function watch(centre: Centre, changed: () => void): Promise<Agent> {
  const { token, centre: nodes } = await requestLogin("supervision");
  const renewToken = async () => (await requestLogin("supervision")).token;
  const socket = new Agent({ token, renewToken, nodes });
  let isWatching = false;
  socket.addEventListener("change", () => {
    if (socket.isConnected !== isWatching) {
      centre.queues.clear();
      centre.agents.clear();
      centre.waiting = [];
    }
    if (socket.isConnected && !isWatching)
      socket
        .send("watch", { queues: true, agents: true })
        .catch((error) => Object.assign(centre, { error: error.message }));
    isWatching = socket.isConnected;
    centre.error = socket.error?.message;
    changed();
  });
  socket.addEventListener("message", (event) => {
    const { data } = event as MessageEvent<Message>;
    if (data.type === "queues")
      for (const queue of data.queues) centre.queues.set(queue.name, queue);
    if (data.type === "agents")
      for (const agent of data.agents) centre.agents.set(agent.agent, agent);
    if (data.type === "waiting") centre.waiting = data.tickets;
    changed();
  });
  return socket;
}

/** An empty `queue` lists the waiting calls of all queues. */
export function useCentre(queue: string): Centre {
  const [centre] = useState<Centre>(() => ({ queues: new Map(), agents: new Map(), waiting: [] }));
  const [, setVersion] = useState(0);
  const [attempt, setAttempt] = useState(0);
  useEffect(() => {
    const connecting = watch(centre, () => setVersion((version) => version + 1));
    connecting.then(
      (socket) => Object.assign(centre, { socket }),
      (error) => {
        centre.error = error.message;
        setTimeout(() => setAttempt(attempt + 1), RETRY_MS);
      },
    );
    return () => void connecting.then((socket) => socket.close(), String);
  }, [attempt]);
  useEffect(() => {
    const update = () => updateSockets(centre.socket);
    sockets.listeners.add(update);
    return () => void sockets.listeners.delete(update);
  }, []);
  const isConnected = centre.socket?.isConnected;
  useEffect(() => {
    if (!isConnected) return;
    const fields = { queue: queue || undefined };
    const ask = () => document.hidden || centre.socket?.send("waiting", fields).catch(String);
    ask();
    const timer = setInterval(ask, LIVE);
    return () => clearInterval(timer);
  }, [isConnected, queue]);
  return centre;
}
