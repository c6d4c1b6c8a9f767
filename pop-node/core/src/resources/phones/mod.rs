//! The flows by which requests reach an account's devices. `registrar` keeps them up to date.

mod aor;
mod relay;
mod response_limiter;
mod review;
mod table;

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::net::SocketAddr;

pub(crate) use aor::Aor;
use pop_sip::sip::{Flow, HeaderName, NameAddr, Request, Transport, Uri};
use proto::call::PhoneDevice;
use proto::control::{MediaEncryption, Nat, Trunk};
use proto::id::{Epoch, PopId, TrunkId};
use proto::profile::phone;
use proto::time::{Duration, Instant, earlier};
pub(crate) use relay::{NO_FLOW, POP_PARAM, is_relayed};
pub(crate) use review::Selection;
pub(crate) use table::{Account, Binding, Holder, Origin, USERS_MAX};

use super::{PopCommand, Resources, is_lost};
use crate::route::homes_of;
use crate::view::{Tenancy, View};

/// The Call-ID of a keep-alive whose response comes back to us begins with this.
pub(crate) const FOR_HOLDER: &str = "alive.";
/// The shell takes them before each message, so only a simulation has this many.
const LOGGED_IN_MAX: usize = 4_096;

#[derive(Debug, Default)]
pub(crate) struct Phones {
    pub(crate) table: table::Table,
    pub(crate) relay: relay::Relay,
    response_limiter: response_limiter::ResponseLimiter,
    /// The connections on which a request was authenticated, until the shell takes them.
    pub(crate) logged_in: BTreeSet<u64>,
    /// Accounts whose halves must check their flows again.
    pub(crate) changed: BTreeSet<Aor>,
    /// The accounts and tokens of registrations that are no refresh, until the event that brought them ends.
    pub(crate) arrived: Vec<(TrunkId, u64)>,
    pub(crate) review: review::Review,
    /// POPs that may have missed updates are sent everything again then.
    pub(crate) review_at: Option<Instant>,
    /// A change of these POPs is reviewed at once.
    pub(crate) in_reach: Vec<(PopId, Epoch)>,
}

impl Phones {
    pub(crate) fn note_logged_in(&mut self, flow: &Flow) {
        if flow.connection != 0 && !is_relayed(flow) && self.logged_in.len() < LOGGED_IN_MAX {
            self.logged_in.insert(flow.connection);
        }
    }

    pub(crate) fn review_by(&mut self, at: Instant) {
        self.review_at = earlier(self.review_at, Some(at));
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        let review = earlier(self.review_at, self.review.deadline());
        earlier(earlier(review, self.relay.flush_at), self.table.deadline())
    }
}

/// One flow to a device.
#[derive(Debug, Clone)]
pub(crate) struct DeviceFlow {
    pub(crate) account: Aor,
    pub(crate) device: u64,
    pub(crate) token: u64,
    /// The other POP that relays what is sent on the flow.
    pub(crate) holder: Option<PopId>,
    pub(crate) flow: Flow,
    pub(crate) target: Uri,
    pub(crate) path: Vec<NameAddr>,
}

impl Aor {
    pub(crate) fn to_device(&self, device: u64) -> PhoneDevice {
        PhoneDevice { user: self.user().to_owned(), account: self.trunk.to_string(), device }
    }
}

impl DeviceFlow {
    /// Sets Request-URI and Route (RFC 3327 §5.4). With `keeps_user` the user of the Request-URI stays.
    pub(crate) fn address(&self, request: &mut Request, keeps_user: bool) {
        let user = if keeps_user { request.uri.user.take() } else { self.target.user.clone() };
        request.uri = Uri { user, headers: None, ..self.target.clone() };
        for hop in &self.path {
            request.headers.push(HeaderName::Route, hop);
        }
    }
}

/// Returns whether a POP is given the password of an account.
pub(crate) fn is_served_by(account: &Trunk, pop: &PopId) -> bool {
    let mut named = account.pop_ids.iter().chain(&account.accepted_pop_ids);
    account.accepted_pop_ids.is_empty() || named.any(|id| id == pop.as_str() || id == "*")
}

pub(crate) fn own_number(trunk: &Trunk) -> &str {
    let identity = trunk.profile.as_ref().and_then(|profile| profile.identity.as_ref());
    identity.map_or("", |identity| &identity.default_caller)
}

/// Returns the tenant that was granted the trunk, else the one that owns its number, else the operator.
pub(crate) fn tenant_of(trunk: &Trunk, number: &str, view: &View) -> Tenancy {
    let owner = || view.number(number).map(|number| number.tenant.as_str());
    let tenant = view.tenant_of_trunk(&trunk.trunk_id, number).or_else(owner);
    tenant.map_or(Tenancy::Operator, Tenancy::from_wire)
}

impl Resources {
    /// Returns whether a flow ends at a listener for phones, ours or another POP's.
    pub(crate) fn is_phone_flow(&self, flow: &Flow) -> bool {
        is_relayed(flow) || self.config.phones.contains(&(flow.transport, flow.local))
    }

    /// Returns the account whose password or token the request that came on this flow has shown.
    pub(crate) fn account_of(&self, flow: &Flow) -> Option<TrunkId> {
        let trunk = self.is_phone_flow(flow).then(|| self.view.tagged(flow.trunk))??;
        TrunkId::new(&trunk.trunk_id).ok()
    }

    pub(crate) fn account(&self, name: &TrunkId) -> Option<&Trunk> {
        self.view.trunk(name).filter(|trunk| phone::is_phone(trunk))
    }

    pub(crate) fn is_browser_trunk(&self, name: &TrunkId) -> bool {
        self.view.trunk(name).is_some_and(phone::is_browser)
    }

    /// Returns whether the devices of an account listen at the port in their Via, and not where they send from.
    pub(crate) fn listens_at_via(&self, name: &TrunkId) -> bool {
        let options = self.account(name).and_then(|account| account.profile.as_ref()?.sip);
        options.is_some_and(|sip| sip.nat() == Nat::Never)
    }

    pub(crate) fn homes(&self, name: &TrunkId) -> Vec<PopId> {
        self.account(name).map(|account| homes_of(&self.view, account)).unwrap_or_default()
    }

    /// Returns the home that would adopt the bindings of `holder`. Its partner comes first, because the phones' NATs
    /// are open for their common address.
    pub(crate) fn standby_home<'a>(&self, homes: &'a [PopId], holder: &PopId) -> Option<&'a PopId> {
        let view = &self.view;
        let others = homes.iter().filter(|home| *home != holder && !view.is_standby(home));
        others
            .filter(|home| !self.is_out_of_reach(home))
            .min_by_key(|home| view.pop(home).is_none_or(|pop| pop.partner != holder.as_str()))
    }

    pub(crate) fn bindings_of(&self, phone: &PhoneDevice) -> impl Iterator<Item = &Binding> {
        let account = TrunkId::new(&phone.account).map(|trunk| Aor::new(&trunk, &phone.user));
        let bindings = account.map_or(&[][..], |account| self.phones.table.bindings(&account));
        bindings.iter().filter(|binding| binding.device == phone.device)
    }

    /// Returns a flow to a device, or else the one that its NAT keeps open for the adoption of its binding.
    pub(super) fn flow_to_device(&self, phone: &PhoneDevice, by: Transport) -> Option<Flow> {
        let usable = self.bindings_of(phone).filter(|binding| self.is_usable(binding));
        let standby = self.bindings_of(phone).filter_map(|binding| binding.standby);
        usable.map(|binding| binding.flow).chain(standby).find(|flow| flow.transport == by)
    }

    pub(crate) fn is_usable(&self, binding: &Binding) -> bool {
        match &binding.holder {
            Some(Holder { pop, epoch }) => {
                !self.is_out_of_reach(pop)
                    && !is_lost(&self.view, pop, *epoch)
                    && !self.view.is_standby(pop)
            }
            None => !binding.is_closed && !self.view.is_standby(&self.config.id),
        }
    }

    /// Makes the halves whose phones this POP holds check their flows again.
    pub(crate) fn note_unseen_holder(&mut self, pop: &PopId) {
        let Some(held) = self.phones.table.selected(&Selection::HeldBy(pop.clone())) else {
            return;
        };
        let in_calls = self.index.phone_accounts().into_iter();
        self.phones.changed.extend(in_calls.filter(|name| held.contains(name)));
    }

    /// Returns all flows to the devices of an account: the newest first, and adopted ones last.
    pub(crate) fn flows_to(&self, name: &Aor) -> Vec<DeviceFlow> {
        self.list_flows(name, |_| true)
    }

    /// Returns those that a new call may try. Of a browser's user, that is only the newest.
    pub(crate) fn flows_to_ring(&self, name: &Aor) -> Vec<DeviceFlow> {
        let mut flows = self.list_flows(name, |binding| !binding.is_lapsed);
        if name.is_user() {
            flows.truncate(1);
        }
        flows
    }

    fn list_flows(&self, name: &Aor, is_wanted: fn(&Binding) -> bool) -> Vec<DeviceFlow> {
        let known = self.phones.table.bindings(name).iter().filter(|binding| is_wanted(binding));
        let mut usable: Vec<&Binding> = known.filter(|binding| self.is_usable(binding)).collect();
        usable.sort_by_key(|binding| (binding.origin.is_some(), Reverse(binding.renewed)));
        let reach = |binding: &Binding| DeviceFlow {
            account: name.clone(),
            device: binding.device,
            token: binding.token,
            holder: binding.holder.as_ref().map(|holder| holder.pop.clone()),
            flow: binding.flow,
            target: binding.contact.uri.clone(),
            path: binding.path.clone(),
        };
        usable.into_iter().map(reach).collect()
    }

    /// Returns the best flow to each device of an account.
    pub(crate) fn devices_of(&self, name: &Aor) -> Vec<DeviceFlow> {
        let mut flows = self.flows_to_ring(name);
        let mut seen = BTreeSet::new();
        flows.retain(|flow| seen.insert(flow.device));
        flows
    }

    /// Returns an account and those that ring with it. All get one offer, which must be safe enough for each.
    /// Only an account of the operator rings those of other tenants.
    pub(crate) fn ring_group(&self, name: &TrunkId) -> Vec<TrunkId> {
        let Some(account) = self.account(name) else { return Vec::new() };
        let needs_srtp = |trunk: &Trunk| trunk.media_encryption() == MediaEncryption::Required;
        let tenant = tenant_of(account, own_number(account), &self.view);
        let may_ring = |other: &Trunk| {
            tenant == Tenancy::Operator || tenant == tenant_of(other, own_number(other), &self.view)
        };
        let fits = |other: &TrunkId| {
            let other = self.account(other).filter(|other| may_ring(other));
            other.is_some_and(|other| needs_srtp(account) || !needs_srtp(other))
        };
        let others = phone::of(account).into_iter().flat_map(|options| &options.also_ring);
        let others = others.filter_map(|other| TrunkId::new(other).ok()).filter(fits);
        std::iter::once(name.clone()).chain(others).collect()
    }

    pub(crate) fn keep_alive_interval(&self, name: &TrunkId) -> Duration {
        let options = self.account(name).and_then(phone::of);
        Duration::from_secs(options.map_or(phone::EXPIRES_MAX, phone::keep_alive_seconds).into())
    }

    /// Has a phone send on a flow by UDP, which keeps its router open for us.
    pub(crate) fn send_keep_alive(&mut self, flow: Flow, to: &Uri) {
        let via = format!("{}:{};rport", self.own_uri(None, &flow).host, flow.local.port());
        self.send_bare_options(flow, to, &via, FOR_HOLDER);
    }

    /// Sends OPTIONS without a transaction, because the next round repeats it.
    pub(crate) fn send_bare_options(&mut self, flow: Flow, to: &Uri, via: &str, call_id: &str) {
        let unique = self.endpoint.new_token();
        let from = self.own_uri(Some("keep-alive"), &flow);
        let options = format!(
            "OPTIONS {to} SIP/2.0\r\nVia: SIP/2.0/UDP {via};branch=z9hG4bK{unique}\r\n\
             Max-Forwards: 70\r\nFrom: <{from}>;tag={unique}\r\nTo: <{to}>\r\n\
             Call-ID: {call_id}{unique}\r\nCSeq: 1 OPTIONS\r\nContent-Length: 0\r\n\r\n"
        );
        self.command(PopCommand::SendSip { flow, bytes: options.into() });
    }

    /// Returns the flow by UDP from a listener of ours, which a router may not let through.
    pub(crate) fn direct_phone_flow(&self, remote: SocketAddr) -> Option<Flow> {
        let mut listeners = self.config.phones.iter();
        let (_, local) =
            listeners.find(|(by, at)| *by == Transport::Udp && at.is_ipv4() == remote.is_ipv4())?;
        Some(Flow::udp(*local, remote))
    }
}
