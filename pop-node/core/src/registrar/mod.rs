//! Phones and PBXs that register here (RFC 3261 §10, RFC 3327, RFC 5626), and browsers (`bearer.rs`).
//!
//! ```text
//!   phone ─ screen.rs ─ register.rs ─▶ holder ─ homes.rs ─▶ homes ─ the holder is lost ─▶ adopt.rs
//!     ▲                                  │                    ▲
//!     ╰────────── keep_alive.rs ─────────╯     the answer to one keep-alive in two
//! ```
//!
//! Nothing is replicated. The POP that has the flow of a binding holds the truth and tells the homes of the
//! account, and every change passes [`Registrar::keep`]. Two POPs that both claim to hold a device do no
//! harm, because a call uses one flow to each device at a time.

mod adopt;
mod bearer;
mod homes;
mod keep_alive;
mod register;
mod review;
mod screen;

use pop_sip::sip::{Flow, Transport};
use proto::control::Trunk;
use proto::profile::phone;
use proto::time::Instant;

use crate::random::splitmix;
use crate::resources::Resources;
use crate::resources::phones::{Account, Aor};

/// Maximum number of accounts served in one turn, so that keep-alives hold up no call.
const DUE_MAX: usize = 128;

/// The registrar, with the state it borrows for one event.
pub(crate) struct Registrar<'a> {
    pub(crate) resources: &'a mut Resources,
    pub(crate) now: Instant,
}

/// All POPs must come to the same value, whatever their release.
fn hash(seed: u64, text: &str) -> u64 {
    text.bytes().fold(seed, |hash, byte| splitmix(hash ^ u64::from(byte)))
}

/// A binding ends when the password changes, or TLS becomes a must.
fn terms_of(account: &Trunk) -> u64 {
    let password = account.inbound_auth.as_ref().map_or("", |auth| &auth.password);
    hash(u64::from(Transport::of(account) == Transport::Tls), password)
}

impl Registrar<'_> {
    pub(crate) fn handle_timeout(&mut self) {
        if self.resources.phones.review_at.take_if(|at| *at <= self.now).is_some() {
            self.resend_to_interrupted();
        } else if self.resources.phones.review.continue_at.is_some_and(|at| at <= self.now) {
            self.continue_passes();
        }
        for _ in 0..DUE_MAX {
            let Some(name) = self.resources.phones.review.poll_renewal(self.now) else { break };
            self.watch_if_wanted(&name);
        }
        for _ in 0..DUE_MAX {
            let Some(name) = self.resources.phones.table.next_due(self.now) else { break };
            let mut account = self.take(&name);
            self.send_keep_alives(&name.trunk, &mut account);
            self.keep(&name, account);
        }
    }

    /// The bindings on a connection end with it (RFC 5626 §7).
    pub(crate) fn handle_closed(&mut self, flow: &Flow) {
        let names = self.resources.phones.table.registered_from(flow.remote).cloned();
        for name in names.into_iter().flatten().filter(|_| flow.connection != 0) {
            let mut account = self.take(&name);
            for binding in account.bindings.iter_mut().filter(|one| one.flow.is_hit_by(flow)) {
                binding.is_closed = true;
                account.has_news = true;
            }
            // A page is recognised without its earlier binding.
            account.remove(|binding| binding.is_closed && name.is_user());
            self.keep(&name, account);
        }
    }

    /// Takes an account out of the table, without what has ended.
    fn take(&mut self, name: &Aor) -> Account {
        let mut account = self.resources.phones.table.take(name);
        let terms = self.resources.account(&name.trunk).map(terms_of);
        account.remove(|one| one.expires <= self.now || one.terms.is_some() && one.terms != terms);
        let options = self.resources.account(&name.trunk).and_then(phone::of);
        let keys = || options.into_iter().flat_map(|options| &options.token_keys);
        account.remove(|one| one.signer.is_some_and(|it| keys().all(|key| hash(0, key) != it)));
        let revocations = self.resources.view.token_revocations();
        let is_revoked = |issued_s| revocations.covers(name.trunk.as_str(), name.user(), issued_s);
        account.remove(|one| one.issued_s.is_some_and(is_revoked));
        account.watchers.retain(|_, until| *until > self.now);
        account
    }

    /// Puts an account back, and tells those whom its changes concern.
    fn keep(&mut self, name: &Aor, mut account: Account) {
        let homes = self.resources.homes(&name.trunk);
        let terms = self.resources.account(&name.trunk).map(terms_of);
        self.adopt(name, &mut account, &homes);
        account.bindings.iter_mut().for_each(|binding| binding.terms = terms);
        account.other_homes = homes;
        account.other_homes.retain(|home| *home != self.resources.config.id);
        self.send_bindings(name, &mut account);
        self.resources.phones.table.keep(name, account);
        if self.resources.index.with_phone(name).next().is_some() {
            self.resources.phones.changed.insert(name.clone());
        }
    }

    fn new_token(&mut self) -> u64 {
        u64::from_be_bytes(self.resources.ids.unguessable())
    }
}
