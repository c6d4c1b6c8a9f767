// What the pages read from an item or a waiting ticket.
import type { Item, WaitingTicket } from "voxmesh";
import { isCall } from "./state";

export { isCall };

/** What an item and a waiting ticket have in common. */
export type Waiting = Pick<WaitingTicket, keyof WaitingTicket & keyof Item>;

/** The contact that desk's look-up has put into the ticket. */
export const contactOf = ({ data }: { data?: unknown }) =>
  (data as { contact?: string } | null)?.contact;

export const conversationOf = (item: Waiting) => item.conversation ?? undefined;

/** desk assigns such a conversation by itself, so its offer is neither shown nor rung. */
const isSilent = ({ data }: Item) => Boolean((data as { is_silent?: boolean } | null)?.is_silent);

/** Whether the item waits for the agent to accept it. */
export const isOffer = (item: Item) =>
  item.state === "offered" && item.kind !== "outbound" && !isSilent(item);

export const campaignOf = ({ data }: { data?: unknown }) =>
  (data as { desk_campaign?: string } | null)?.desk_campaign;

/** Empty until an outbound call has begun. */
export const callIdOf = (item: Item) => item.call_id ?? "";

/** The call that a failure of the mesh has dropped, if the item continues one. */
export const droppedCallOf = ({ data }: { data?: unknown }) =>
  (data as { dropped_call?: string } | null)?.dropped_call;

export const customerOf = (item: Waiting) => (item.outbound ? item.to : item.from);

/** The number is TEST_CALL_NUMBER of proto/src/centre. desk has no record of such a call. */
export const isTestCall = (item: Waiting) => item.to === "+80001000000" && !item.outbound;

export const isDialling = ({ dial }: Item) => dial === "waiting" || dial === "ringing";

export const isWrappingUp = ({ state }: Item) => state === "wrap_up" || state === "unconfirmed";

/** Returns the consultation while its guest is called or talks. */
export const consultationOf = ({ consultation }: Item) =>
  consultation && ["waiting", "ringing", "active"].includes(consultation.state)
    ? consultation
    : undefined;

/** Returns when a call was answered, or else when the item's state began. */
export const startOf = (item: Item) => (isCall(item) && item.answered_at) || item.since;

/** Whether somebody else has just joined the call, or goes on with it after this agent. */
export function isHandedOver(before: Item, after?: Item) {
  if (after && !isWrappingUp(after))
    return !consultationOf(before) && Boolean(consultationOf(after));
  const hadCompany = consultationOf(before) || before.monitors.length || after?.monitors.length;
  const isLeft = before.kind === "consultation" || before.state === "recovering";
  return !isWrappingUp(before) && Boolean(hadCompany || isLeft);
}
