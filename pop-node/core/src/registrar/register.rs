//! Handles an authenticated REGISTER (RFC 3261 §10.3, RFC 3327 §5.3, RFC 5626 §6).
//!
//! Requests to a device always use the flow of its REGISTER. Contact and Path appear in them but never choose
//! the destination, so an account cannot direct our traffic at a third party.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use pop_sip::sip::answers::{busy, date, plain};
use pop_sip::sip::{Flow, HeaderName, NameAddr, Request, Response, Scheme, Status, Text};
use proto::call::PhoneEnd;
use proto::control::PhoneOptions;
use proto::id::TrunkId;
use proto::profile::phone;
use proto::time::Duration;

use super::bearer::{self, LAPSED_LIFETIME};
use super::{Registrar, hash};
use crate::resources::Refusal;
use crate::resources::phones::{Account, Aor, Binding, USERS_MAX, is_relayed};
use crate::token;

/// Maximum size of a Contact with its Path.
pub(super) const CONTACT_BYTES_MAX: usize = 1_536;
/// Anybody may get a token without a role, so these leave room for agents.
const USERS_WITHOUT_ROLE_MAX: usize = USERS_MAX / 4 * 3;
const AGENT_CHARS_MAX: usize = 64;
/// The first keep-alive follows after one to two of these, when the standby has its copy.
const FIRST_KEEP_ALIVE: Duration = Duration::from_secs(1);

struct ContactUpdate {
    contact: NameAddr,
    reg_id: u32,
    /// 0 removes the binding.
    seconds: u32,
}

/// A validated REGISTER.
struct Registration {
    flow: Flow,
    series: u64,
    cseq: u32,
    path: Vec<NameAddr>,
    agent: String,
    updates: Vec<ContactUpdate>,
    removes_all: bool,
    /// The token of a browser has expired, or allows no incoming calls.
    is_lapsed: bool,
    signer: Option<u64>,
    issued_s: Option<u64>,
}

impl Registration {
    fn read(request: &Request, flow: Flow, options: &PhoneOptions) -> Result<Self, Response> {
        let headers = &request.headers;
        let path: Vec<NameAddr> =
            headers.get_all(&HeaderName::new("Path")).flat_map(NameAddr::parse_list).collect();
        let longest = phone::expires_seconds(options);
        let has_outbound = headers.has_token(&HeaderName::Supported, "outbound");
        let update = |mut contact: NameAddr| {
            let number = |name| contact.params.get(name)?.parse::<u32>().ok();
            let seconds = number("expires").or(headers.expires()).unwrap_or(longest).min(longest);
            let reg_id =
                number("reg-id").filter(|_| has_outbound && contact.params.has("+sip.instance"));
            contact.params.remove("expires");
            ContactUpdate { contact, reg_id: reg_id.unwrap_or(0), seconds }
        };
        let updates: Vec<ContactUpdate> = headers.contacts().into_iter().map(update).collect();
        let lines = headers.get_all(&HeaderName::Contact).count();
        let removes_all =
            headers.get_str(&HeaderName::Contact) == Some("*") && headers.expires() == Some(0);
        let path_bytes: usize = path.iter().map(|hop| hop.to_bytes().len()).sum();
        let is_sound = |update: &ContactUpdate| {
            matches!(update.contact.uri.scheme, Scheme::Sip | Scheme::Sips)
                && update.contact.to_bytes().len() + path_bytes <= CONTACT_BYTES_MAX
        };
        let added = || updates.iter().filter(|update| update.seconds > 0);
        let is_outbound = added().any(|update| update.reg_id != 0);
        let most = if is_outbound { 1 } else { phone::max_devices(options) as usize };
        let expected_lines = if removes_all { 1 } else { updates.len() };
        if lines != expected_lines || added().count() > most || !updates.iter().all(is_sound) {
            return Err(plain(request, Status::BAD_REQUEST).with_reason("Bad Contact"));
        }
        if added().any(|update| update.seconds < phone::EXPIRES_MIN) {
            let least = phone::EXPIRES_MIN.to_string();
            return Err(plain(request, Status::INTERVAL_TOO_BRIEF)
                .with_header(HeaderName::new("Min-Expires"), &least));
        }
        let is_first_hop = headers.get_all(&HeaderName::Via).count() == 1;
        if is_outbound && !is_first_hop && !path.first().is_some_and(|hop| hop.uri.params.has("ob"))
        {
            return Err(plain(request, Status::FIRST_HOP_LACKS_OUTBOUND_SUPPORT)
                .with_reason("First Hop Lacks Outbound Support"));
        }
        let agent = headers.get_str(&HeaderName::UserAgent).unwrap_or_default().chars();
        Ok(Self {
            flow,
            series: hash(0, &headers.call_id().unwrap_or_default()),
            cseq: headers.cseq().map_or(0, |cseq| cseq.number),
            path,
            agent: agent.filter(|c| !c.is_control()).take(AGENT_CHARS_MAX).collect(),
            updates,
            removes_all,
            is_lapsed: false,
            signer: token::find_signer(request, &options.token_keys).map(|key| hash(0, key)),
            issued_s: token::claims_of(request).map(|claims| claims.issued_s()),
        })
    }

    /// An expired token removes none of its user's bindings.
    fn into_lapsed(mut self) -> Self {
        self.updates.retain(|update| update.seconds > 0);
        Self { removes_all: false, is_lapsed: true, ..self }
    }

    /// Phones behind two routers may have the same private address, so the Contact alone does not tell.
    fn names(&self, update: &ContactUpdate, known: &Binding) -> bool {
        known.contact.uri == update.contact.uri
            && (known.series == self.series || known.flow.remote.ip() == self.flow.remote.ip())
    }

    /// A device is known by its instance, else by its Contact, else by its Call-ID: the Contact often changes
    /// with each connection.
    fn device(&self, update: &ContactUpdate, account: &Account) -> u64 {
        if self.flow.transport.is_websocket() {
            return identify_page(&update.contact);
        }
        if let Some(instance) = update.contact.params.get("+sip.instance") {
            return hash(0, &instance.to_ascii_lowercase());
        }
        let uri = &update.contact.uri;
        if let Some(known) = account.bindings.iter().find(|known| self.names(update, known)) {
            return known.device;
        }
        if self.updates.iter().filter(|update| update.seconds > 0).count() > 1 {
            return hash(self.series, &uri.to_string());
        }
        let mut known = account.bindings.iter();
        let known =
            known.find(|known| known.series == self.series && known.contact.uri.user == uri.user);
        known
            .map_or_else(|| hash(self.series, uri.user().unwrap_or_default()), |known| known.device)
    }

    fn removes(&self, known: &Binding, account: &Account) -> bool {
        let is_meant = |update: &ContactUpdate| match update.reg_id {
            0 => self.names(update, known),
            reg_id => known.reg_id == reg_id && known.device == self.device(update, account),
        };
        self.removes_all || self.updates.iter().filter(|update| update.seconds == 0).any(is_meant)
    }
}

/// Libraries draw a Contact and an instance for each page load, but a page may fix either of them.
fn identify_page(contact: &NameAddr) -> u64 {
    let instance = contact.params.get("+sip.instance").unwrap_or_default();
    hash(hash(0, instance), &contact.uri.to_string())
}

impl Registrar<'_> {
    pub(crate) fn register(&mut self, name: &TrunkId, flow: Flow, request: &Request) -> Response {
        if self.resources.is_browser_trunk(name) {
            return self.register_browser(name, flow, request);
        }
        let to = request.headers.to().and_then(|to| TrunkId::new(&to.uri.user_unescaped()?).ok());
        // A PBX may write its number there, but nobody the name of another account.
        let is_for_other =
            to.is_some_and(|to| to != *name && self.resources.account(&to).is_some());
        if is_for_other {
            return self.refuse(plain(request, Status::FORBIDDEN));
        }
        self.update_bindings(&name.into(), flow, request, false)
    }

    /// An expired token is refused, but leaves a binding by which the page's calls reach it. A token with
    /// `app` gets such a binding too, which no new call rings.
    fn register_browser(&mut self, trunk: &TrunkId, flow: Flow, request: &Request) -> Response {
        let Some(claims) = token::claims_of(request) else {
            return self.refuse(plain(request, Status::FORBIDDEN));
        };
        let name = Aor::new(trunk, &claims.sub);
        let is_lapsed = claims.exp <= self.unix_s();
        let table = &self.resources.phones.table;
        let mut on_socket = table.registered_from(flow.remote).into_iter().flatten();
        let is_full = !table.has_room_for(&name)
            || claims.role.is_none()
                && table.count_users(trunk) >= USERS_WITHOUT_ROLE_MAX
                && table.bindings(&name).is_empty();
        let (response, refusal) = if on_socket.any(|other| other.is_user() && *other != name) {
            let response = plain(request, Status::FORBIDDEN);
            (response.with_reason(Refusal::TokenUser.name()), Refusal::TokenUser)
        } else if is_full {
            (busy(request).with_reason(Refusal::TooManyUsers.name()), Refusal::TooManyUsers)
        } else if is_lapsed {
            self.update_bindings(&name, flow, request, true);
            bearer::refuse_token(request, token::TokenError::Expired, self.resources)
        } else {
            return self.update_bindings(&name, flow, request, claims.app.is_some());
        };
        self.resources.counters.refuse(refusal);
        self.resources.note_refused_browser(trunk.as_str(), &flow, refusal, self.now);
        response
    }

    fn update_bindings(
        &mut self,
        name: &Aor,
        flow: Flow,
        request: &Request,
        is_lapsed: bool,
    ) -> Response {
        let options = self.resources.account(&name.trunk).and_then(phone::of).cloned();
        let Some(options) = options.filter(|_| !is_relayed(&flow)) else {
            return self.refuse(plain(request, Status::FORBIDDEN));
        };
        let registration = match Registration::read(request, flow, &options) {
            Ok(registration) if is_lapsed => registration.into_lapsed(),
            Ok(registration) => registration,
            Err(response) => return self.refuse(response),
        };
        if registration.updates.iter().any(|update| update.seconds > 0)
            && !is_lapsed
            && let Some(refusal) = self.why_elsewhere(&name.trunk)
        {
            self.resources.counters.refuse(refusal);
            return busy(request);
        }
        // A phone that gets no answer sends the same CSeq to the next POP, so copies do not count.
        let is_newer = |known: &Binding| {
            known.is_held_here()
                && known.origin.is_none()
                && known.series == registration.series
                && known.cseq >= registration.cseq
        };
        if self.resources.phones.table.bindings(name).iter().any(is_newer) {
            return self.refuse(
                plain(request, Status::SERVER_INTERNAL_ERROR).with_reason("CSeq Out Of Order"),
            );
        }
        let mut account = self.take(name);
        self.unbind(name, &registration, &mut account);
        for update in registration.updates.iter().filter(|update| update.seconds > 0) {
            let is_refresh = account.held().any(|known| {
                known.series == registration.series && known.flow == registration.flow
            });
            let binding = self.bind(&registration, update, &mut account);
            if !is_refresh {
                self.resources.phones.arrived.push((name.trunk.clone(), binding.token));
            }
            let most = if is_lapsed { phone::DEVICES_MAX } else { phone::max_devices(&options) };
            account.hold(binding, most);
        }
        self.keep(name, account);
        self.resources.counters.phone_registrations += u64::from(!is_lapsed);
        self.confirm(name, &registration, request)
    }

    fn refuse(&mut self, response: Response) -> Response {
        self.resources.counters.refuse(Refusal::BadRegister);
        response
    }

    /// A POP that is about to go sends phones to the next one, if there is one.
    fn why_elsewhere(&self, name: &TrunkId) -> Option<Refusal> {
        let resources = &*self.resources;
        let is_drained = resources.view.pop(&resources.config.id).is_some_and(|pop| pop.draining);
        let refusal = resources.closed().or(is_drained.then_some(Refusal::Cordoned))?;
        let mut homes = resources.homes(name);
        homes.retain(|home| !resources.view.is_cordoned(home));
        resources.standby_home(&homes, &resources.config.id).map(|_| refusal)
    }

    fn unbind(&mut self, name: &Aor, registration: &Registration, account: &mut Account) {
        let mut ended = Vec::new();
        for binding in account.bindings.iter().filter(|known| registration.removes(known, account))
        {
            ended.push(binding.token);
            if let Some(holder) =
                binding.holder.as_ref().filter(|_| self.resources.is_usable(binding))
            {
                let end = PhoneEnd { account: name.to_string(), token: binding.token };
                self.resources.phone_batch(&holder.pop, 0, self.now).ended.push(end);
            }
        }
        account.remove(|binding| ended.contains(&binding.token));
    }

    /// Returns a binding, and takes out the one that it renews or replaces.
    fn bind(
        &mut self,
        registration: &Registration,
        update: &ContactUpdate,
        account: &mut Account,
    ) -> Binding {
        let device = registration.device(update, account);
        let is_same = |known: &Binding| {
            known.holder.is_none() && known.device == device && known.reg_id == update.reg_id
        };
        let renewed = account.held().find(|known| {
            is_same(known) && known.flow == registration.flow && known.origin.is_none()
        });
        let is_page = registration.flow.transport.is_websocket();
        let since = renewed.filter(|_| is_page).map_or(self.now, |known| known.renewed);
        let mut lifetime = match registration.is_lapsed {
            true => LAPSED_LIFETIME,
            false => Duration::from_secs(update.seconds.into()),
        };
        let (token, keep_alive_at) = match renewed {
            Some(known) => (known.token, known.keep_alive_at),
            None => (self.new_token(), self.now + FIRST_KEEP_ALIVE + self.spread(FIRST_KEEP_ALIVE)),
        };
        if account
            .bindings
            .iter()
            .any(|known| known.device == device && !self.resources.is_usable(known))
        {
            // The phones of a lost POP come all at once. They should not come back all at once, too.
            lifetime -= Duration::from_secs(self.spread(lifetime / 3).as_secs());
        }
        account.remove(|known| {
            is_same(known) || known.device == device && !self.resources.is_usable(known)
        });
        // A slice of the request would keep all of it in memory.
        let detach = |address: &NameAddr| {
            NameAddr::parse(&address.to_bytes()).unwrap_or_else(|_| address.clone())
        };
        Binding {
            holder: None,
            token,
            device,
            reg_id: update.reg_id,
            series: registration.series,
            cseq: registration.cseq,
            contact: detach(&update.contact),
            path: registration.path.iter().map(detach).collect(),
            agent: registration.agent.clone(),
            flow: registration.flow,
            renewed: since,
            expires: self.now + lifetime,
            origin: None,
            standby: None,
            keep_alive_at,
            terms: None,
            is_closed: false,
            is_lapsed: registration.is_lapsed,
            signer: registration.signer,
            issued_s: registration.issued_s,
        }
    }

    /// Lists all bindings. The sender's come first, because some devices read no further.
    fn confirm(&self, name: &Aor, registration: &Registration, request: &Request) -> Response {
        let known = self.resources.phones.table.bindings(name).iter();
        let known = known.filter(|one| one.is_lapsed == registration.is_lapsed);
        let mut bindings: Vec<&Binding> =
            known.filter(|one| self.resources.is_usable(one)).collect();
        // With the Contact of another page, this one could take that page's calls.
        bindings.retain(|one| !name.is_user() || one.flow == registration.flow);
        bindings.sort_by_key(|one| (one.flow != registration.flow, Reverse(one.renewed)));
        let own = bindings.iter().filter(|one| {
            one.is_held_here() && (one.series, one.cseq) == (registration.series, registration.cseq)
        });
        let granted = own.map(|one| one.expires.since(self.now).as_secs()).min();
        let mut response = plain(request, Status::OK);
        let mut seen = BTreeSet::new();
        let headers = &mut response.headers;
        for binding in bindings.into_iter().filter(|one| seen.insert((one.device, one.reg_id))) {
            let seconds = binding.expires.since(self.now).as_secs().max(1);
            let mut contact = binding.contact.clone();
            contact.params.set("expires", Some(Text::from(seconds.to_string())));
            headers.push(HeaderName::Contact, &contact);
        }
        // A device whose Contact a router has rewritten does not find itself in the list.
        if registration.removes_all || !registration.updates.is_empty() {
            headers.push(HeaderName::Expires, granted.unwrap_or(0).to_string());
        }
        // Phones set their clocks by it (RFC 3261 §10.3).
        if let Some(date) = date(self.resources.router.unix_ms(self.now)) {
            headers.push(HeaderName::Date, date);
        }
        if request.headers.has_token(&HeaderName::Supported, "path") {
            registration.path.iter().for_each(|hop| headers.push(HeaderName::new("Path"), hop));
        }
        if registration.updates.iter().any(|update| update.reg_id != 0) {
            headers.push(HeaderName::Require, "outbound");
            headers.push(
                HeaderName::new("Flow-Timer"),
                self.resources.keep_alive_interval(&name.trunk).as_secs().to_string(),
            );
        }
        response
    }
}
