// An offer is a banner above the page. The page changes only once the agent has accepted it.

import { useEffect, useLayoutEffect, useRef } from "preact/hooks";
import { Button, type Children, dialog, Icon, type IconName, url, useNow } from "ui";
import { ONCE } from "ui/query";
import { navigate } from "ui/router";
import type { Agent, CallControls, Item } from "voxmesh";
import { can, me, refreshOperations, useQuery, useUserNames } from "../../platform/api";
import { Boundary } from "../../platform/boundary";
import { duration, languageName } from "../../platform/format";
import { t } from "../../platform/language";
import { queueName } from "../../platform/names";
import { setTitle } from "../../platform/page";
import { customerName, excerptOf, iconOf, mediumName } from "../../records/conversations/names";
import {
  campaignOf,
  conversationOf,
  customerOf,
  isCall,
  isOffer,
  isTestCall,
} from "../../records/tickets/items";
import { describeOffer, stateOf } from "../../records/tickets/names";
import { command, liveCallOf } from "../../records/tickets/phone";
import { AboveDialog } from "./above-dialog";
import { useParty } from "./party";

interface BannerProps {
  icon: IconName;
  isCall?: boolean;
  onAccept: () => void;
  onDecline: () => void;
  children: Children;
}

/** Its text may fail, and its buttons still work. */
const Banner = ({ icon, isCall, onAccept, onDecline, children }: BannerProps) => (
  <section
    class={`banner offer ${isCall ? "ok" : "busy"}`}
    aria-label={isCall ? t("Incoming call") : t("New conversation")}
  >
    <span class="avatar">
      <Icon name={icon} />
    </span>
    <Boundary>{children}</Boundary>
    <div class="row push">
      <Button kind="large" onClick={onDecline}>
        {t("Decline")}
      </Button>
      <Button kind="large answer" icon={isCall ? "phone" : "check"} onClick={onAccept}>
        {isCall ? t("Answer") : t("Accept")}
      </Button>
    </div>
  </section>
);

interface OfferProps {
  agent: Agent;
  item: Item;
}

function Summary(
  props: OfferProps & { title: string; details: (string | false | null | undefined)[] },
) {
  const { agent, item, title, details } = props;
  useNow();
  const now = agent.now();
  const waited = !campaignOf(item) && t("Waited {0}", duration(now - item.entered_at));
  const all = [...details, queueName(item.queue), languageName(item.language), waited].filter(
    Boolean,
  );
  return (
    <>
      <p class="truncate" role="alert">
        <b>{title}</b>
      </p>
      <span class="truncate secondary details-of-offer">
        {all.flatMap((detail, index) => [index > 0 && " · ", <bdi key={detail}>{detail}</bdi>])}
      </span>
      {item.until && (
        <span class="small secondary num">
          {t("{0} s to answer", Math.max(0, Math.ceil((item.until - now) / 1000)))}
        </span>
      )}
    </>
  );
}

function CallSummary(props: OfferProps) {
  const { item } = props;
  const name = useParty(item);
  const number = customerOf(item);
  const nameOf = useUserNames();
  const title = isTestCall(item) ? name : describeOffer(item, name, me.value?.user?.id, nameOf);
  return (
    <Summary
      {...props}
      title={title}
      details={[number?.startsWith("+") && number !== name && number]}
    />
  );
}

function ConversationOffer(props: OfferProps) {
  const { agent, item } = props;
  const id = conversationOf(item);
  const params = id && can("contacts") ? { ids: id } : null;
  const found = useQuery("GET /v1/conversations", params, ONCE).data?.items[0];
  const accept = async () => {
    await agent.accept(item.ticket);
    if (id && !hasUnsavedForm()) navigate(url`/conversations/${id}`);
  };
  return (
    <Banner
      icon={iconOf(found?.medium ?? item.channel)}
      onAccept={() => command(accept())}
      onDecline={() => command(agent.decline(item.ticket))}
    >
      <Summary
        {...props}
        title={found ? t("New conversation with {0}", customerName(found)) : t("New conversation")}
        details={
          found
            ? [excerptOf(found, "question"), found.medium !== "voicemail" && mediumName(found)]
            : []
        }
      />
    </Banner>
  );
}

const hasUnsavedForm = () => dialog.value || document.querySelector(".editor");

/** Opens a call when it is answered, whether by a click or by the phone itself. */
function useScreenPop(call?: Item) {
  const offered = useRef<string>(undefined);
  useLayoutEffect(() => {
    if (call?.state === "offered") {
      offered.current = call.ticket;
      // The customer may be on the screen already, with the cards of an earlier call.
      refreshOperations("GET /v1/contacts/{id}/cards/{connector}");
    } else if (call && call.ticket === offered.current) {
      offered.current = undefined;
      const isTyping = document.querySelector("textarea:focus:not(:placeholder-shown)");
      const isShown = document.querySelector<HTMLElement>("main.call")?.offsetParent;
      if (!isShown && !isTyping && !hasUnsavedForm()) navigate("/");
    }
  }, [call?.ticket, call?.state]);
}

/** Whether the phone's call, or else its item, waits for the agent to answer. */
export const isRinging = (item?: Item, call?: CallControls) =>
  item?.kind !== "outbound" && (call ? call.state === "ringing" : item?.state === "offered");

/** `item` is that of the phone's call. */
export function Offers({ agent, item }: { agent: Agent; item?: Item }) {
  const call = liveCallOf(agent);
  const offers = agent.state?.items.filter(isOffer) ?? [];
  const word = offers[0] ? stateOf(offers[0]).word : "";
  useEffect(() => {
    setTitle({ offer: word });
    return () => setTitle({ offer: "" });
  }, [word]);
  useScreenPop(item);
  const text = offers.find((offer) => !isCall(offer));
  const banners = () => (
    <>
      {isRinging(item, call) && (
        <Banner
          key={item?.ticket}
          icon="phone"
          isCall
          onAccept={() => (item ? command(agent.accept(item.ticket)) : call?.answer())}
          onDecline={() => (item ? command(agent.decline(item.ticket)) : call?.hangUp())}
        >
          {item ? (
            <CallSummary agent={agent} item={item} />
          ) : (
            <p role="alert">
              <b>{t("Incoming call from {0}", call?.peer ?? "")}</b>
            </p>
          )}
        </Banner>
      )}
      {text && (
        <Boundary key={text.ticket}>
          <ConversationOffer agent={agent} item={text} />
        </Boundary>
      )}
    </>
  );
  return (
    <>
      {banners()}
      {(isRinging(item, call) || text) && <AboveDialog>{banners()}</AboveDialog>}
    </>
  );
}
