//! Rings all devices of an account and its ring group, as a forking proxy does (RFC 3261 §16.7).
//!
//! Each device gets the same offer in its own INVITE, on one flow at a time (RFC 5626 §7). [`Inviting`]
//! tracks a single INVITE, so it is switched to the branch that each input concerns, and sees a refusal only
//! when no branch is left.

use std::net::IpAddr;

use bytes::Bytes;
use pop_sip::sip::{CSeq, ClientTx, HeaderName, Method, Request, Response, Status, Text};
use proto::call::call_message::Kind;
use proto::call::{CallSetup, PhoneDevice, SipAddress};
use proto::control::PhoneKind;
use proto::id::TrunkId;
use proto::profile::phone;
use proto::time::Instant;

use super::inviting::{compose, offer, send};
use super::{Inviting, ValidatedSetup, reject, servers};
use crate::call::{Input, SipInput, State, TakeoverInput, Turn, cause};
use crate::resources::phones::{Aor, DeviceFlow};
use crate::resources::{EndCause, Handle, Resources};

/// Maximum number of flows that one call tries.
const BRANCHES_MAX: usize = 64;

#[derive(Debug)]
struct Branch {
    tx: ClientTx,
    request: Request,
    device_flow: DeviceFlow,
    has_response: bool,
    /// The To tag of its early dialog.
    tag: Option<Text>,
    /// If it is still silent then, another flow to its device takes its place.
    replace_at: Option<Instant>,
}

#[derive(Debug, Default)]
pub(super) struct Phones {
    offer: Bytes,
    /// An account that declines is taken out.
    accounts: Vec<Aor>,
    branches: Vec<Branch>,
    tried: Vec<DeviceFlow>,
    refused: Vec<DeviceFlow>,
    /// The caller gets this response if nobody answers.
    best: Option<(Branch, Response)>,
}

/// Returns whom a call to this trunk rings. At a browser trunk that is the user that the address names, or
/// else the one whose name is the digits of the number.
fn callees(
    trunk: &TrunkId,
    address: Option<&SipAddress>,
    to: &str,
    resources: &Resources,
) -> Vec<Aor> {
    if !resources.is_browser_trunk(trunk) {
        return resources.ring_group(trunk).iter().map(Aor::from).collect();
    }
    let name = address.map(|address| address.name.as_str()).filter(|name| !name.is_empty());
    vec![Aor::new(trunk, name.unwrap_or(to.trim_start_matches('+')))]
}

impl ValidatedSetup {
    fn callees(&self, resources: &Resources) -> Vec<Aor> {
        callees(&self.trunk, self.address.as_deref(), self.to.as_str(), resources)
    }
}

/// Returns the best flow to each of their devices.
fn devices(callees: &[Aor], resources: &Resources) -> Vec<DeviceFlow> {
    callees.iter().flat_map(|account| resources.devices_of(account)).collect()
}

/// Returns where the first device is. The offer has an address of that family.
pub(super) fn first_host(wanted: &ValidatedSetup, resources: &Resources) -> Option<IpAddr> {
    let devices = devices(&wanted.callees(resources), resources);
    devices.first().map(|device_flow| device_flow.flow.remote.ip())
}

/// Returns whether another home has a flow to the phones and we have none: it is nearer to them.
pub(super) fn are_nearer_to_other(setup: &CallSetup, resources: &Resources) -> bool {
    let Ok(trunk) = &TrunkId::new(&setup.trunk_id) else { return false };
    let callees = callees(trunk, setup.address.as_deref(), &setup.to, resources);
    let devices = devices(&callees, resources);
    let mut holders = devices.iter().filter_map(|device_flow| device_flow.holder.as_ref());
    devices.iter().all(|device_flow| device_flow.holder.is_some())
        && holders
            .any(|pop| !resources.view.is_avoided(pop, 0) && resources.homes(trunk).contains(pop))
}

pub(super) fn ring(wanted: ValidatedSetup, turn: &mut Turn<'_>) -> State {
    let accounts = wanted.callees(turn.resources);
    for account in &accounts {
        turn.resources.index.add(Handle::Phone(account.clone(), turn.half.key), turn.half.key);
    }
    let mut phones =
        Box::new(Phones { offer: offer(&wanted, turn), accounts, ..Phones::default() });
    phones.ring_more(&wanted, turn);
    let Some(last) = phones.branches.last() else {
        return reject(EndCause::Unreachable, Status::TEMPORARILY_UNAVAILABLE, turn);
    };
    turn.record_invite(last.tx, &last.request, None);
    let mut inviting = Inviting::new(wanted, last.tx, last.request.clone(), turn);
    inviting.phones = Some(phones);
    State::Inviting(Box::new(inviting))
}

impl Branch {
    fn focus(&self, inviting: &mut Inviting, turn: &mut Turn<'_>) {
        inviting.tx = self.tx;
        inviting.request = self.request.clone();
        turn.use_flow(&self.device_flow);
    }
}

impl Phones {
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.branches.iter().filter_map(|branch| branch.replace_at).min()
    }

    pub(super) fn invites(&self) -> impl Iterator<Item = (ClientTx, PhoneDevice)> {
        self.branches.iter().map(|Branch { tx, device_flow, .. }| {
            (*tx, device_flow.account.to_device(device_flow.device))
        })
    }

    /// Invites each device that neither rings nor has refused, on its best flow that was not tried.
    fn ring_more(&mut self, wanted: &ValidatedSetup, turn: &mut Turn<'_>) {
        let device_flows: Vec<DeviceFlow> =
            self.accounts.iter().flat_map(|name| turn.resources.flows_to_ring(name)).collect();
        for device_flow in device_flows {
            let mut settled =
                self.branches.iter().map(|branch| &branch.device_flow).chain(&self.refused);
            let is_tried = self.tried.iter().any(|tried| tried.token == device_flow.token);
            if is_tried
                || settled.any(|other| other.device == device_flow.device)
                || self.tried.len() >= BRANCHES_MAX
            {
                continue;
            }
            self.tried.push(device_flow.clone());
            turn.use_flow(&device_flow);
            let host = device_flow.flow.remote.ip().to_string();
            let Some(mut request) = compose(wanted, &host, self.offer.clone(), turn) else {
                continue;
            };
            let options = turn.resources.account(&device_flow.account.trunk).and_then(phone::of);
            device_flow.address(
                &mut request,
                options.is_some_and(|options| options.kind() == PhoneKind::Pbx),
            );
            // With the CSeq of its first INVITE, the device would take a second one for a loop.
            let number =
                self.tried.iter().map(|tried| u32::from(tried.device == device_flow.device)).sum();
            request.headers.set(HeaderName::CSeq, &CSeq { number, method: Method::Invite });
            if let Some(tx) = send(&request, turn) {
                let replace_at = Some(servers::wait(turn).deadline());
                self.branches.push(Branch {
                    tx,
                    request,
                    device_flow,
                    has_response: false,
                    tag: None,
                    replace_at,
                });
            }
        }
    }

    pub(super) fn handle(
        mut self: Box<Self>,
        mut inviting: Box<Inviting>,
        input: Input,
        turn: &mut Turn<'_>,
    ) -> State {
        let ringing = self.branches.len();
        match &input {
            Input::Sip(SipInput::Response { tx, response }) if !response.status.is_failure() => {
                if let Some(branch) = self.branches.iter_mut().find(|branch| branch.tx == *tx) {
                    branch.has_response = true;
                    branch.replace_at = None;
                    branch.tag = response.headers.to_tag().or(branch.tag.take());
                    branch.focus(&mut inviting, turn);
                }
                return self.pass(inviting, input, turn);
            }
            Input::Sip(SipInput::Response { response, .. })
                if response.method() == Some(Method::Prack) =>
            {
                // The answer to a challenge must use the flow of the device that sent it.
                let tag = response.headers.to_tag();
                if let Some(branch) = self.branches.iter().find(|branch| branch.tag == tag) {
                    branch.focus(&mut inviting, turn);
                }
                return self.pass(inviting, input, turn);
            }
            Input::Sip(SipInput::Response { tx, response }) => {
                self.note_refusal(*tx, response, turn)
            }
            Input::Sip(SipInput::Failed { tx, .. }) => {
                self.branches.retain(|branch| branch.tx != *tx)
            }
            Input::Timeout if !inviting.wait.has_response() && inviting.deadline() <= turn.now => {
                self.cancel(&|_, _| true, None, turn);
            }
            Input::Timeout if self.deadline().is_some_and(|at| at <= turn.now) => {
                self.drop_silent_flows(turn);
            }
            Input::Takeover(TakeoverInput::PhoneMoved) => {
                let is_gone = |device_flow: &DeviceFlow, resources: &Resources| {
                    let holder = device_flow.holder.as_ref().filter(|_| inviting.wanted.is_urgent);
                    let left = resources.flows_to(&device_flow.account);
                    holder.is_some_and(|pop| resources.unseen_pops.contains(pop))
                        || left.iter().all(|left| left.flow != device_flow.flow)
                };
                self.cancel(&is_gone, None, turn);
            }
            _ => return self.pass(inviting, input, turn),
        }
        let has_lost = self.branches.len() < ringing;
        self.ring_more(&inviting.wanted, turn);
        let Some(branch) = self.branches.last() else { return self.give_verdict(inviting, turn) };
        branch.focus(&mut inviting, turn);
        if has_lost && self.branches.iter().all(|branch| !branch.has_response) {
            inviting.wait = servers::wait(turn);
        }
        inviting.phones = Some(self);
        State::Inviting(inviting)
    }

    /// The last flow to a device is kept, because the device may yet wake up while the others ring.
    fn drop_silent_flows(&mut self, turn: &mut Turn<'_>) {
        let mut silent = Vec::new();
        for branch in &mut self.branches {
            let is_next = |device_flow: &DeviceFlow| {
                device_flow.device == branch.device_flow.device
                    && self.tried.iter().all(|tried| tried.token != device_flow.token)
            };
            if branch.replace_at.take_if(|at| *at <= turn.now).is_some()
                && turn.resources.flows_to_ring(&branch.device_flow.account).iter().any(is_next)
            {
                silent.push(branch.device_flow.token);
            }
        }
        self.cancel(&|device_flow, _| silent.contains(&device_flow.token), None, turn);
    }

    fn note_refusal(&mut self, tx: ClientTx, response: &Response, turn: &mut Turn<'_>) {
        let Some(at) = self.branches.iter().position(|branch| branch.tx == tx) else { return };
        let branch = self.branches.remove(at);
        turn.resources.index.remove(&Handle::Client(tx));
        // With these a proxy reports that this flow to the device has failed (RFC 5626 §7).
        if response.status == Status::FLOW_FAILED
            || response.status == Status::REQUEST_TIMEOUT && !branch.device_flow.path.is_empty()
        {
            return;
        }
        self.refused.push(branch.device_flow.clone());
        if response.status.is_global_failure() {
            let reason = crate::call::reason(response.status, "Declined elsewhere");
            self.accounts.retain(|account| *account != branch.device_flow.account);
            self.cancel(
                &|device_flow, _| device_flow.account == branch.device_flow.account,
                Some(reason),
                turn,
            );
        }
        let rank = |status: Status| {
            (!status.is_global_failure(), status.class(), status != Status::BUSY_HERE)
        };
        if self.best.as_ref().is_none_or(|(_, best)| rank(response.status) < rank(best.status)) {
            self.best = Some((branch, response.clone()));
        }
    }

    fn give_verdict(
        mut self: Box<Self>,
        mut inviting: Box<Inviting>,
        turn: &mut Turn<'_>,
    ) -> State {
        let Some((branch, response)) = self.best.take() else {
            return reject(EndCause::Unreachable, Status::TEMPORARILY_UNAVAILABLE, turn);
        };
        branch.focus(&mut inviting, turn);
        let input = Input::Sip(SipInput::Response { tx: branch.tx, response });
        self.branches.push(branch);
        self.pass(inviting, input, turn)
    }

    /// Lets the branch in focus handle an input. If that ends the ringing, the others are told why.
    fn pass(
        mut self: Box<Self>,
        inviting: Box<Inviting>,
        input: Input,
        turn: &mut Turn<'_>,
    ) -> State {
        let mut reason = match &input {
            Input::Far(Kind::Cancel(cancel)) => cause::write(&cancel.causes),
            _ => None,
        };
        let focused = inviting.tx;
        let mut state = inviting.handle(input, turn);
        if let State::Inviting(inviting) = &mut state {
            // It may have been sent again, as after 422.
            if let Some(branch) = self.branches.iter_mut().find(|branch| branch.tx == focused) {
                branch.tx = inviting.tx;
                branch.request = inviting.request.clone();
            }
            inviting.phones = Some(self);
            return state;
        }
        if matches!(state, State::Talking(_)) {
            reason = cause::write(&[cause::answered_elsewhere()]);
        }
        self.branches.retain(|branch| branch.tx != focused);
        self.cancel(&|_, _| true, reason, turn);
        state
    }

    fn cancel(
        &mut self,
        is_meant: &dyn Fn(&DeviceFlow, &Resources) -> bool,
        reason: Option<String>,
        turn: &mut Turn<'_>,
    ) {
        let meant: Vec<Branch> = self
            .branches
            .extract_if(.., |branch| is_meant(&branch.device_flow, turn.resources))
            .collect();
        for Branch { tx, .. } in meant {
            if let Some(reason) = &reason {
                turn.resources.endpoint.set_cancel_reason(tx, reason.clone());
            }
            turn.abandon(tx);
        }
    }
}
