//! A half whose peer is a phone follows the registrations of that device.
//!
//! Nobody can dial a phone behind a router. So when its flow ends, with its POP or by itself, the half waits
//! until some POP has a new one, and re-INVITEs the phone there. The half itself stays where it is.

use pop_sip::sip::{Flow, Transport, TrunkTag, Uri};
use proto::call::PhoneDevice;
use proto::id::TrunkId;
use proto::time::Instant;

use super::reinvite::Exchange;
use super::session::Session;
use super::{Half, Leg, RestoredHalf, Side, Turn};
use crate::resources::phones::{Aor, DeviceFlow, NO_FLOW, is_relayed};
use crate::resources::{CallKey, Resources};

#[derive(Debug, Clone)]
pub(crate) struct PhoneLeg {
    /// In a ring group this is the member that answered, and not the trunk of the leg.
    pub(crate) account: Aor,
    /// 0 stands for one that called without being registered.
    device: u64,
    /// The leg uses the flow of this binding.
    token: Option<u64>,
    /// Set while no binding keeps the flow open.
    keep_alive_at: Option<Instant>,
    /// The binding of its flow has ended, and the device has no other.
    pub(super) is_detached: bool,
}

impl PhoneLeg {
    /// Finds the device that speaks on a flow. It may call from another port than it registered from.
    pub(super) fn on(flow: &Flow, account: &TrunkId, resources: &Resources) -> Self {
        Self::of(flow, account.into(), resources)
    }

    fn of(flow: &Flow, account: Aor, resources: &Resources) -> Self {
        let device_flows = resources.flows_to(&account);
        let device = device_flows
            .iter()
            .find(|device_flow| device_flow.flow.remote == flow.remote)
            .map(|device_flow| device_flow.device);
        let token = device_flows
            .iter()
            .find(|device_flow| device_flow.flow == *flow)
            .map(|device_flow| device_flow.token);
        let device = device.or_else(|| guess_device(flow, &device_flows)).unwrap_or(0);
        Self { account, device, token, keep_alive_at: None, is_detached: false }
    }

    pub(super) fn carry(&self) -> PhoneDevice {
        self.account.to_device(self.device)
    }

    pub(super) fn read(carried: PhoneDevice) -> Option<Box<Self>> {
        let account = Aor::new(&TrunkId::new(&carried.account).ok()?, &carried.user);
        Some(Box::new(Self {
            account,
            device: carried.device,
            token: None,
            keep_alive_at: None,
            is_detached: false,
        }))
    }

    /// Returns the flows to this device that are as safe as the flow so far.
    fn usable_flows(&self, flow: &Flow, resources: &Resources) -> Vec<DeviceFlow> {
        let mut device_flows = resources.flows_to(&self.account);
        let device =
            if self.device == 0 { guess_device(flow, &device_flows) } else { Some(self.device) };
        device_flows.retain(|device_flow| {
            Some(device_flow.device) == device && !device_flow.flow.is_weaker_than(flow)
        });
        if self.account.is_user() {
            // A page has one socket, though the POP of its earlier one may not have noticed the end yet.
            device_flows.truncate(1);
        }
        device_flows
    }
}

/// Returns the only device at the host of a flow. A page is never guessed: a reload makes another one there.
fn guess_device(flow: &Flow, device_flows: &[DeviceFlow]) -> Option<u64> {
    if flow.transport.is_websocket() {
        return None;
    }
    let mut there =
        device_flows.iter().filter(|device_flow| device_flow.flow.remote.ip() == flow.remote.ip());
    let device = there.next()?.device;
    there.all(|device_flow| device_flow.device == device).then_some(device)
}

impl Leg {
    /// Follows the page of a browser's user that has called on this leg.
    pub(crate) fn follow_user(
        &mut self,
        user: &str,
        key: CallKey,
        resources: &mut Resources,
        now: Instant,
    ) {
        let page = PhoneLeg::of(&self.sip.flow, Aor::new(&self.trunk, user), resources);
        self.sip.follow(Box::new(page), key, resources, now);
    }
}

impl RestoredHalf {
    /// Returns the flow with which the half begins at this POP.
    pub(super) fn first_flow(&self, resources: &Resources) -> Option<Flow> {
        let Some(phone) = &self.phone else {
            return resources.flow_to(&self.trunk, self.transport, self.remote);
        };
        // A home is about to name a better flow, and a phone that got the re-INVITE on both would refuse one.
        let has_home = phone.device != 0 && !resources.homes(&phone.account.trunk).is_empty();
        Some(self.direct_flow(resources).filter(|_| !has_home).unwrap_or(self.no_flow()))
    }

    /// Returns the flow for the BYE of a half that does not go on.
    pub(super) fn last_flow(&self, resources: &Resources) -> Option<Flow> {
        let Some(phone) = &self.phone else {
            let flow = resources.flow_to(&self.trunk, self.transport, self.remote)?;
            return Some(Flow {
                remote: self.dialog.next_address().unwrap_or(self.remote),
                ..flow
            });
        };
        let device_flow = phone
            .usable_flows(&self.no_flow(), resources)
            .first()
            .map(|device_flow| device_flow.flow);
        device_flow.or_else(|| self.direct_flow(resources))
    }

    fn direct_flow(&self, resources: &Resources) -> Option<Flow> {
        let flow = resources.direct_phone_flow(self.dialog.mapped.unwrap_or(self.remote));
        flow.filter(|_| self.transport == Transport::Udp)
    }

    fn no_flow(&self) -> Flow {
        Flow { connection: NO_FLOW, ..Flow::new(self.transport, self.remote, self.remote) }
    }
}

impl Half {
    pub(super) fn keep_alive_at(&self) -> Option<Instant> {
        self.leg.sip.phone.as_ref()?.keep_alive_at
    }
}

impl Turn<'_> {
    /// Keeps the router open for a call on a flow that its phone has not registered on. The call does not turn
    /// to a registered flow instead: its device is only a guess, and another one would end it with 481.
    pub(super) fn keep_phone_flow_open(&mut self) {
        let flow = self.half.leg.sip.flow;
        let now = self.now;
        let Some(phone) = &mut self.half.leg.sip.phone else { return };
        if phone.token.is_some() || flow.transport != Transport::Udp || is_relayed(&flow) {
            phone.keep_alive_at = None;
            return;
        }
        if phone.keep_alive_at.take_if(|at| *at <= now).is_some() {
            self.resources.send_keep_alive(flow, &Uri::sip(None, flow.remote));
        }
        let interval = self.resources.keep_alive_interval(&phone.account.trunk);
        phone.keep_alive_at.get_or_insert(now + interval);
    }

    pub(super) fn use_flow(&mut self, device_flow: &DeviceFlow) {
        let leg = &mut self.half.leg;
        let phone = PhoneLeg {
            account: device_flow.account.clone(),
            device: device_flow.device,
            token: Some(device_flow.token),
            keep_alive_at: None,
            is_detached: false,
        };
        leg.sip.phone = Some(Box::new(phone));
        leg.sip.flow = Flow { trunk: TrunkTag::of(&leg.trunk), ..device_flow.flow };
        leg.sip.allow_source(device_flow.flow.remote.ip(), self.resources, self.now);
    }
}

impl Session {
    /// A page refuses a re-INVITE while it waits for an ACK, which may have been lost with its socket. SIP.js
    /// takes only the CSeq of the INVITE that it has answered, and JsSIP any that is not below its last.
    fn repeat_acks(&self, turn: &mut Turn<'_>) {
        let first = (turn.half.side == Side::Egress).then_some(1);
        let last = Some(self.dialog.local_cseq).filter(|last| *last > first.unwrap_or(0));
        let flow = turn.half.leg.sip.flow;
        for number in first.into_iter().chain(last) {
            turn.resources.endpoint.repeat_ack(self.dialog.ack(number), flow, turn.now);
        }
    }

    /// Switches to a new flow to the phone, if the current one is gone.
    pub(super) fn follow_phone(&mut self, turn: &mut Turn<'_>) {
        let old = turn.half.leg.sip.flow;
        let Some(phone) = &mut turn.half.leg.sip.phone else { return };
        let device_flows = phone.usable_flows(&old, turn.resources);
        phone.is_detached = phone.token.is_some() && device_flows.is_empty();
        let has_flow = match phone.token {
            Some(token) => device_flows.iter().any(|device_flow| device_flow.token == token),
            None => !self.moves_peer(),
        };
        let Some(device_flow) = device_flows.first().filter(|_| !has_flow) else { return };
        turn.use_flow(device_flow);
        let new = turn.half.leg.sip.flow;
        let contact = turn.resources.contact_in(&self.dialog, None, &new);
        // Media is taken only from the host that the last offer and answer went to.
        let is_page = device_flow.account.is_user();
        let is_news =
            is_page || contact != self.dialog.contact || new.remote.ip() != old.remote.ip();
        self.dialog.contact = contact;
        self.dialog.mapped = Some(new.remote);
        if !device_flow.path.is_empty() {
            self.dialog.route_set.clone_from(&device_flow.path);
        }
        if is_page {
            self.repeat_acks(turn);
        }
        let is_under_way = self.moving.as_ref().is_some_and(|moving| moving.at.is_none());
        if self.moving.is_none() && is_news {
            self.reinvite_back(turn);
        } else if self.moves_peer()
            && is_under_way
            && matches!(self.exchange, Exchange::Inviting { .. })
        {
            self.exchange.refuse_pending(turn.resources, turn.now);
        } else {
            return;
        }
        if is_page {
            return self.reinvite_here_later(turn.now);
        }
        let at =
            turn.hooks.pace(turn.half.leg.trunk.clone(), &turn.resources.config.limits, turn.now);
        self.reinvite_here_later(if turn.half.record.to.short_code().is_some() {
            turn.now
        } else {
            at
        });
    }
}
