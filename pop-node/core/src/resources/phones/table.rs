//! The bindings that this POP holds, and its copies of those that others hold.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

use pop_sip::sip::{Flow, NameAddr, Transport};
use proto::id::{Epoch, PopId, TrunkId};
use proto::time::{Instant, earlier};

use super::{Aor, Selection};

/// Deadlines are rounded up to this many milliseconds, so that one wake-up serves many phones.
const GRAIN_MS: u64 = 50;
/// Maximum number of users of one browser trunk that a POP knows.
pub(crate) const USERS_MAX: usize = 20_000;

/// One registration of a device (RFC 3261 §10).
#[derive(Debug, Clone)]
pub(crate) struct Binding {
    /// `None` means that the flow is ours.
    pub(crate) holder: Option<Holder>,
    /// It is unguessable, and stays the same for as long as the flow does.
    pub(crate) token: u64,
    /// It stays the same when the device comes back on another flow, at any POP.
    pub(crate) device: u64,
    /// A device has one binding for each of these (RFC 5626 §4.2); 0 means that it names none.
    pub(crate) reg_id: u32,
    /// A hash of the Call-ID of its REGISTER.
    pub(crate) series: u64,
    pub(crate) cseq: u32,
    pub(crate) contact: NameAddr,
    pub(crate) path: Vec<NameAddr>,
    pub(crate) agent: String,
    pub(crate) flow: Flow,
    /// A browser's refresh does not count, or two pages of one user would take turns at being the newest.
    pub(crate) renewed: Instant,
    pub(crate) expires: Instant,
    /// Only an adopted binding has one.
    pub(crate) origin: Option<Origin>,
    /// The device of a copy has answered a keep-alive to us on this flow.
    pub(crate) standby: Option<Flow>,
    pub(crate) keep_alive_at: Instant,
    /// A hash of the account's requirements for devices when this POP first knew both.
    pub(crate) terms: Option<u64>,
    /// Its connection has ended. It is kept so that the device is recognised when it comes back.
    pub(crate) is_closed: bool,
    /// Of a browser whose token has expired: its calls follow it, but it gets no new ones.
    pub(crate) is_lapsed: bool,
    /// A hash of the key that signed a browser's token. Only the holder has it.
    pub(crate) signer: Option<u64>,
    /// When a browser's token was issued, in Unix seconds. Only the holder has it.
    pub(crate) issued_s: Option<u64>,
}

#[derive(Debug, Clone)]
pub(crate) struct Holder {
    pub(crate) pop: PopId,
    pub(crate) epoch: Epoch,
}

/// The POP where a binding was made, and the device's address as seen there.
#[derive(Debug, Clone)]
pub(crate) struct Origin {
    pub(crate) pop: PopId,
    pub(crate) remote: SocketAddr,
}

impl Binding {
    pub(crate) fn is_held_here(&self) -> bool {
        self.holder.is_none() && !self.is_closed
    }

    pub(crate) fn is_held_by(&self, pop: &PopId) -> bool {
        self.holder.as_ref().is_some_and(|holder| holder.pop == *pop)
    }

    /// A connection has the keep-alives of TCP, and a proxy on the Path looks after its own flows.
    pub(crate) fn needs_keep_alive(&self) -> bool {
        self.is_held_here() && self.flow.transport == Transport::Udp && self.path.is_empty()
    }
}

#[derive(Debug, Default)]
pub(crate) struct Account {
    /// Each holder has at most `DEVICES_MAX`.
    pub(crate) bindings: Vec<Binding>,
    pub(crate) other_homes: Vec<PopId>,
    /// POPs whose copies of our bindings are current.
    pub(crate) synced: Vec<PopId>,
    /// POPs that get the same updates as homes, each with its expiry.
    pub(crate) watchers: BTreeMap<PopId, Instant>,
    /// What we hold has changed since other POPs were last updated.
    pub(crate) has_news: bool,
}

impl Account {
    pub(crate) fn held(&self) -> impl Iterator<Item = &Binding> {
        self.bindings.iter().filter(|binding| binding.is_held_here())
    }

    pub(crate) fn remove(&mut self, mut is_over: impl FnMut(&mut Binding) -> bool) {
        let held = self.held().count();
        self.bindings.retain_mut(|binding| !is_over(binding));
        self.has_news |= self.held().count() != held;
    }

    /// Adds a binding of ours. Beyond `most`, a closed or lapsed one goes, or else the oldest.
    pub(crate) fn hold(&mut self, binding: Binding, most: u32) {
        let ours = self.bindings.iter().filter(|known| known.holder.is_none());
        if ours.clone().count() >= most as usize {
            let oldest =
                ours.min_by_key(|known| (!known.is_closed, !known.is_lapsed, known.renewed));
            let token = oldest.map(|known| known.token);
            self.remove(|known| Some(known.token) == token);
        }
        self.bindings.reserve_exact(1);
        self.bindings.push(binding);
        self.has_news = true;
    }

    fn selections(&self) -> impl Iterator<Item = Selection> {
        let holders =
            self.bindings.iter().filter_map(|copy| Some(copy.holder.as_ref()?.pop.clone()));
        let audience = self.other_homes.iter().chain(self.watchers.keys()).cloned();
        holders.map(Selection::HeldBy).chain(audience.map(Selection::SentTo))
    }

    fn deadline(&self) -> Option<Instant> {
        let of = |one: &Binding| {
            earlier(Some(one.expires), one.needs_keep_alive().then_some(one.keep_alive_at))
        };
        let at =
            self.bindings.iter().filter_map(of).chain(self.watchers.values().copied()).min()?;
        Some(Instant::from_millis((at.as_millis() / GRAIN_MS + 1) * GRAIN_MS))
    }
}

#[derive(Debug, Default)]
pub(crate) struct Table {
    accounts: BTreeMap<Aor, Account>,
    /// The addresses of the bindings that we hold. A PBX may register many accounts from one.
    sources: BTreeMap<SocketAddr, BTreeSet<Aor>>,
    /// The accounts that a change of a POP concerns.
    by_pop: BTreeMap<Selection, BTreeSet<Aor>>,
    deadlines: BTreeSet<(Instant, Aor)>,
    held: usize,
    /// The number of entries in `accounts` of each browser trunk.
    users: BTreeMap<TrunkId, usize>,
}

impl Table {
    pub(crate) fn accounts(&self) -> &BTreeMap<Aor, Account> {
        &self.accounts
    }

    pub(crate) fn bindings(&self, name: &Aor) -> &[Binding] {
        self.accounts.get(name).map_or(&[], |account| &account.bindings)
    }

    /// Takes an account out for a change; [`keep`](Self::keep) puts it back.
    pub(crate) fn take(&mut self, name: &Aor) -> Account {
        let Some(account) = self.accounts.remove(name) else { return Account::default() };
        if name.is_user()
            && let Some(users) = self.users.remove(&name.trunk).filter(|users| *users > 1)
        {
            self.users.insert(name.trunk.clone(), users - 1);
        }
        if let Some(at) = account.deadline() {
            self.deadlines.remove(&(at, name.clone()));
        }
        for binding in account.held() {
            self.held = self.held.saturating_sub(1);
            unlist(&mut self.sources, &binding.flow.remote, name);
        }
        account.selections().for_each(|selection| unlist(&mut self.by_pop, &selection, name));
        account
    }

    /// Stores an account, unless nothing is left of it.
    pub(crate) fn keep(&mut self, name: &Aor, account: Account) {
        let Some(at) = account.deadline() else { return };
        self.deadlines.insert((at, name.clone()));
        for binding in account.held() {
            self.held += 1;
            self.sources.entry(binding.flow.remote).or_default().insert(name.clone());
        }
        for selection in account.selections() {
            self.by_pop.entry(selection).or_default().insert(name.clone());
        }
        if name.is_user() {
            *self.users.entry(name.trunk.clone()).or_default() += 1;
        }
        self.accounts.insert(name.clone(), account);
    }

    pub(crate) fn count_users(&self, trunk: &TrunkId) -> usize {
        self.users.get(trunk).copied().unwrap_or(0)
    }

    pub(crate) fn has_room_for(&self, name: &Aor) -> bool {
        self.count_users(&name.trunk) < USERS_MAX || self.accounts.contains_key(name)
    }

    /// Returns the accounts that are held by a POP or sent to it.
    pub(crate) fn selected(&self, selection: &Selection) -> Option<&BTreeSet<Aor>> {
        self.by_pop.get(selection)
    }

    pub(crate) fn count_held(&self) -> usize {
        self.held
    }

    pub(crate) fn registered_from(&self, source: SocketAddr) -> Option<&BTreeSet<Aor>> {
        self.sources.get(&source)
    }

    /// Returns whether we hold a binding from any port of this host.
    pub(crate) fn knows(&self, host: IpAddr) -> bool {
        let ports = SocketAddr::new(host, 0)..=SocketAddr::new(host, u16::MAX);
        self.sources.range(ports).next().is_some()
    }

    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.deadlines.first().map(|(at, _)| *at)
    }

    pub(crate) fn next_due(&self, now: Instant) -> Option<Aor> {
        self.deadlines.first().filter(|(at, _)| *at <= now).map(|(_, name)| name.clone())
    }
}

fn unlist<K: Ord>(index: &mut BTreeMap<K, BTreeSet<Aor>>, key: &K, name: &Aor) {
    let Some(names) = index.get_mut(key) else { return };
    names.remove(name);
    if names.is_empty() {
        index.remove(key);
    }
}
