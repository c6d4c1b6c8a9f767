import { target } from "ui";
import { LIVE, type Query, SLOW, usePoll } from "ui/query";
import { type Api, type Reply, request } from "./api";

export {
  FAILOVER_WAIT_MS,
  LIVE,
  ONCE,
  type Query,
  refreshAll,
  SLOW,
  sleep,
  useAction,
} from "ui/query";

/** Follows the response of an operation. With `null` as parameters it asks nothing. */
export function useQuery<K extends keyof Api>(
  operation: K,
  params: Api[K]["params"] | null,
  interval = LIVE,
  body?: Api[K]["body"],
): Query<Reply<K>> {
  const key = params ? target(operation, params) + (JSON.stringify(body) ?? "") : "";
  return usePoll(
    key,
    (abort) => request(operation, params as Api[K]["params"], body, abort),
    interval,
  );
}

export const useOverview = (interval = LIVE) => useQuery("GET /v1/overview", {}, interval);
export const usePopIds = () => useOverview(SLOW).data?.pops.map((pop) => pop.id) ?? [];
