// Desktop notifications. They name no customer, as the system may show and keep them.

import type { Item } from "voxmesh";
import { t } from "../../platform/language";
import { queueName } from "../../platform/names";
import { isCall, isOffer } from "./items";

const shown = new Map<string, Notification | undefined>();

export const notificationPermission = () =>
  "Notification" in globalThis ? Notification.permission : undefined;

export const wantsNotification = () =>
  notificationPermission() === "granted" && (document.hidden || !document.hasFocus());

/**
 * Shows a notification unless the agent is looking at the page. It replaces one with the same tag,
 * so several tabs show only one.
 */
export function notifyOnDesktop(title: string, options: NotificationOptions, onClick?: () => void) {
  if (!wantsNotification()) return;
  try {
    const notification = new Notification(title, { ...options, silent: true });
    notification.onclick = () => {
      focus();
      onClick?.();
    };
    return notification;
  } catch {
    // Mobile browsers allow notifications only in a service worker.
  }
}

/** Shows each offer once, and removes those that are over. */
export function notifyOfOffers(items: Item[]) {
  const offers = items.filter(isOffer);
  for (const [ticket, notification] of shown) {
    if (offers.some((offer) => offer.ticket === ticket)) continue;
    notification?.close();
    shown.delete(ticket);
  }
  if (!wantsNotification()) return;
  for (const offer of offers.filter(({ ticket }) => !shown.has(ticket))) {
    const title = isCall(offer) ? t("Incoming call") : t("New conversation");
    const options = { body: queueName(offer.queue), tag: offer.ticket, requireInteraction: true };
    shown.set(offer.ticket, notifyOnDesktop(title, options));
  }
}
