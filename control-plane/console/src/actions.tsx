// Dialogs that change the mesh. Each shows the command that does the same.
import { useRef } from "preact/hooks";
import {
  Button,
  Callout,
  type Children,
  Command,
  closeDialog,
  Dialog,
  Meter,
  Properties,
  Status,
  shell,
} from "ui";
import { LIVE, ONCE, useAction } from "ui/query";
import { type Reply, request, useQuery } from "./api";
import { count, plural, sum, words } from "./format";
import { CallLink, Failure, Loaded } from "./page";
import { belongsTo, drainSteps, SITE_PREFIX } from "./sites";

export type Preview = Reply<"GET /v1/drills/preview">;

interface ConfirmProps {
  title: string;
  command?: string;
  /** The label of the button that runs the action. */
  verb: string;
  kind?: "primary" | "destructive" | "";
  disabled?: boolean;
  /** Set if the dialog goes on to show the action's progress. */
  staysOpen?: boolean;
  action: () => Promise<unknown>;
  children: Children;
}

export function Confirm({
  title,
  command,
  verb,
  kind = "primary",
  disabled,
  staysOpen,
  action,
  children,
}: ConfirmProps) {
  const { run, isBusy, error } = useAction();
  const confirm = () => run(() => action().then(() => staysOpen || closeDialog()));
  return (
    <Dialog title={title}>
      <div class="stack padded">
        {children}
        <Failure error={error} />
        {command && <Command text={command} />}
        <div class="row">
          <Button kind="push" onClick={closeDialog}>
            {staysOpen ? "Close" : "Cancel"}
          </Button>
          <Button kind={kind} disabled={disabled || isBusy} onClick={confirm}>
            {verb}
          </Button>
        </div>
      </div>
    </Dialog>
  );
}

const EFFECTS = {
  cordon: "It will take no new calls. Calls in progress continue.",
  uncordon: "It will take new calls again. Calls that have moved stay where they are.",
};

const nameOf = (id: string) => id.replace(SITE_PREFIX, "site ");

/** Gives an order to a POP, or to each member of a site. */
async function steer(id: string, verb: "drain" | keyof typeof EFFECTS) {
  const order = (verb: "drain" | keyof typeof EFFECTS, pop_id: string) =>
    request(`POST /v1/pops/{pop_id}/${verb}`, { pop_id });
  if (!id.startsWith(SITE_PREFIX)) return order(verb, id);
  const { pops } = await request("GET /v1/pops", {});
  const members = pops.flatMap(({ pop }) => (pop && belongsTo(id, pop) ? [pop] : []));
  const steps = verb === "drain" ? drainSteps(members) : members.map((pop) => [verb, pop] as const);
  for (const [verb, pop] of steps) await order(verb, pop.pop_id);
  return undefined;
}

export function SteerDialog({ id, verb }: { id: string; verb: keyof typeof EFFECTS }) {
  const action = () => steer(id, verb);
  return (
    <Confirm
      title={`${words(verb)} ${nameOf(id)}`}
      verb={words(verb)}
      command={shell`meshctl pops ${verb} ${id}`}
      action={action}
    >
      <p>{EFFECTS[verb]}</p>
    </Confirm>
  );
}

/** What the loss of some POPs would do to their calls. */
export function Prediction(preview: Preview) {
  const { affected, survive, kept, called_back, conditional, lost, setting_up, unknown } = preview;
  const figures = {
    "Would survive": `${count(survive)} of ${count(affected)}`,
    "Kept at their address": kept > 0 && count(kept),
    "Would drop": count(lost),
    "Called back": called_back > 0 && count(called_back),
    "Up to the carrier": conditional > 0 && count(conditional),
    "Still ringing": setting_up > 0 && count(setting_up),
    Unknown: unknown > 0 && count(unknown),
  };
  return (
    <>
      <Properties class="result" of={figures} />
      {preview.majority_left ? (
        <Status tone="ok" word="The control plane keeps its quorum" />
      ) : (
        <Status tone="danger" word="The control plane would have no quorum" />
      )}
      {preview.warnings.map((warning) => (
        <Callout key={warning} tone="warn">
          {warning}
        </Callout>
      ))}
      {lost > 0 && (
        <div class="row wrap">
          Would drop:{" "}
          {preview.lost_calls.slice(0, 6).map((id) => (
            <CallLink key={id} id={id} />
          ))}
        </div>
      )}
    </>
  );
}

function Obstacles({ obstacles }: Preview) {
  return obstacles.map(({ trunks, reason, calls, example }) => (
    <Callout key={trunks + reason} tone="warn">
      <b>
        {plural(calls, "call")} of {trunks} cannot move:
      </b>{" "}
      {reason}. For example, <CallLink id={example} />.
    </Callout>
  ));
}

/** Follows the drain of a POP or a site. A count of calls is final only once the POP has seen the order. */
function useDrain(id: string) {
  const { data, error } = useQuery("GET /v1/pops", { consistency: "local" });
  const all = data?.pops.filter(({ pop }) => pop && belongsTo(id, pop)) ?? [];
  const isLost = all.length > 0 && all.every((entry) => !entry.alive || entry.pop?.fenced);
  // A fenced member of a site has no calls, and gets no order.
  const entries = isLost ? all : all.filter((entry) => !entry.pop?.fenced);
  const hasBegun = entries.length > 0 && entries.every((entry) => entry.pop?.draining);
  const left = sum(entries.map((entry) => entry.calls));
  const peak = useRef(0);
  peak.current = hasBegun ? Math.max(peak.current, left) : left;
  // The first list that shows the order is at least as new as the order, whoever gave it.
  const ordered = useRef<number | undefined>(undefined);
  ordered.current = hasBegun ? (ordered.current ?? data?.header?.revision) : undefined;
  const revision = ordered.current;
  const hasSeenOrder =
    !!revision && entries.every((entry) => entry.alive && entry.view_revision >= revision);
  const isDone = hasSeenOrder && left === 0 && !isLost;
  return { hasBegun, isDone, isLost, left, peak: peak.current, error };
}

export function DrainDialog({ id }: { id: string }) {
  const { hasBegun, isDone, isLost, left, peak, error } = useDrain(id);
  const preview = useQuery(
    "GET /v1/drills/preview",
    { pop: id },
    hasBegun && !isDone ? LIVE : ONCE,
  );
  const action = () => steer(id, "drain");
  const name = nameOf(id);
  const progress = isDone ? (
    <Status tone="ok" word={`${name} carries no calls, and can be taken down`} />
  ) : (
    <Status tone="busy" word={`Draining: ${count(left)} of ${plural(peak, "call")} left`} />
  );
  return (
    <Confirm
      title={`Drain ${name}`}
      verb="Drain"
      command={shell`meshctl pops drain ${id}`}
      action={action}
      staysOpen
      disabled={hasBegun || (!preview.data && !preview.error)}
    >
      <div class="stack progress" role="status">
        {hasBegun ? (
          progress
        ) : (
          <p>
            It will take no new calls, and its calls will move to other POPs. A drain drops no call:
            those that cannot move stay until they end.
          </p>
        )}
        {hasBegun && <Meter share={peak ? 1 - left / peak : 1} />}
        {hasBegun && <p class="secondary">To undo the drain, choose Uncordon on its page.</p>}
        {isLost && <Status tone="danger" word={`${name} is lost`} />}
      </div>
      <Failure error={error} />
      {!isDone && (
        <Loaded query={preview} what="the preview">
          {(data) => {
            const staying = sum(data.obstacles.map((each) => each.calls));
            return (
              <>
                {!hasBegun && (
                  <Properties
                    class="result"
                    of={{
                      "Calls now": count(data.affected),
                      "Can move": count(Math.max(0, data.affected - staying)),
                      "Would stay": count(staying),
                    }}
                  />
                )}
                <Obstacles {...data} />
                {!hasBegun &&
                  data.warnings.map((warning) => (
                    <Callout key={warning} tone="warn">
                      {warning}
                    </Callout>
                  ))}
              </>
            );
          }}
        </Loaded>
      )}
    </Confirm>
  );
}
