//! Copies bindings from their holders to homes and watchers.

use bytes::Bytes;
use pop_sip::sip::{Flow, NameAddr, TrunkTag};
use prost::Message as _;
use proto::call::{PhoneAccount, PhoneBinding, PhoneMessage};
use proto::id::{Epoch, PopId};
use proto::profile::phone::{DEVICES_MAX, EXPIRES_MAX};
use proto::time::{Duration, Instant};

use super::Registrar;
use super::bearer::LAPSED_LIFETIME;
use super::register::CONTACT_BYTES_MAX;
use crate::resources::phones::{Account, Aor, Binding, Holder, Origin, is_served_by};
use crate::resources::{PopCommand, Refusal};

/// News waits so long for company.
pub(super) const BATCHING: Duration = Duration::from_millis(20);
const WATCH: Duration = Duration::from_secs(60);
/// A holder's view may be ahead of ours, so accounts that we do not know are kept, too, up to this many in all.
const ACCOUNTS_MAX: usize = 100_000;

impl Registrar<'_> {
    pub(super) fn send_bindings(&mut self, name: &Aor, account: &mut Account) {
        let has_news = std::mem::take(&mut account.has_news);
        let concerns_homes = has_news || account.held().next().is_some();
        let mut audience = if concerns_homes { account.other_homes.clone() } else { Vec::new() };
        audience.extend(account.watchers.keys().cloned());
        audience
            .retain(|pop| *pop != self.resources.config.id && !self.resources.is_out_of_reach(pop));
        for pop in audience.iter().filter(|pop| has_news || !account.synced.contains(pop)) {
            let bindings = account.held().map(|binding| self.write(binding)).collect();
            let reported = PhoneAccount { name: name.to_string(), bindings };
            self.resources
                .phone_batch(pop, reported.encoded_len(), self.now + BATCHING)
                .accounts
                .push(reported);
        }
        account.synced = audience;
    }

    fn write(&self, binding: &Binding) -> PhoneBinding {
        let origin = binding.origin.as_ref();
        PhoneBinding {
            is_lapsed: binding.is_lapsed,
            token: binding.token,
            device: binding.device,
            reg_id: binding.reg_id,
            series: binding.series,
            cseq: binding.cseq,
            contact: binding.contact.to_bytes().to_vec(),
            path: binding.path.iter().map(|hop| hop.to_bytes().to_vec()).collect(),
            agent: binding.agent.clone(),
            flow: Some(self.resources.write_phone_flow(&binding.flow)),
            age_ms: self.now.as_millis().saturating_sub(binding.renewed.as_millis()),
            left_ms: binding.expires.as_millis().saturating_sub(self.now.as_millis()),
            origin: origin.map(|origin| origin.pop.to_string()).unwrap_or_default(),
            origin_remote: origin.map(|origin| origin.remote.to_string()).unwrap_or_default(),
        }
    }

    pub(crate) fn handle_message(&mut self, sender: &PopId, message: PhoneMessage) {
        // Application nodes have nothing to do with phones.
        if self.resources.view.pop(sender).is_none() {
            return self.resources.counters.refuse(Refusal::BadPeerMessage);
        }
        let holder = Holder { pop: sender.clone(), epoch: Epoch(message.epoch) };
        for reported in message.accounts {
            self.handle_account(&holder, reported);
        }
        for name in &message.watched {
            let Some(name) = self.authorized_account(name, sender) else { continue };
            let mut account = self.take(&name);
            account.watchers.insert(sender.clone(), self.now + WATCH);
            self.keep(&name, account);
        }
        for end in &message.ended {
            let Some(name) = self.authorized_account(&end.account, sender) else { continue };
            let mut account = self.take(&name);
            account.remove(|binding| binding.token == end.token);
            self.keep(&name, account);
        }
        for sip in message.outgoing {
            match sip.flow.and_then(|flow| self.resources.read_own_phone_flow(&flow)) {
                Some(flow) => {
                    self.resources.command(PopCommand::SendSip { flow, bytes: sip.message.into() })
                }
                None => self.resources.counters.phone_messages_lost += 1,
            }
        }
        for sip in message.incoming {
            match sip.flow.and_then(|flow| self.resources.phones.relay.read_flow(sender, &flow)) {
                Some(flow) => {
                    self.resources.history.set_time(self.now);
                    self.resources.history.note(&flow, &sip.message, false, &self.resources.view);
                    self.handle_sip(flow, &sip.message);
                }
                None => self.resources.counters.refuse(Refusal::BadPeerMessage),
            }
        }
    }

    /// Returns the account of this name if `pop` may speak of it.
    fn authorized_account(&mut self, name: &str, pop: &PopId) -> Option<Aor> {
        let table = &self.resources.phones.table;
        let name = Aor::parse(name).filter(|name| match self.resources.view.trunk(&name.trunk) {
            Some(account) => is_served_by(account, pop) && table.has_room_for(name),
            None => table.accounts().len() < ACCOUNTS_MAX,
        });
        if name.is_none() {
            self.resources.counters.refuse(Refusal::BadPeerMessage);
        }
        name
    }

    fn handle_account(&mut self, holder: &Holder, reported: PhoneAccount) {
        let Some(name) = self.authorized_account(&reported.name, &holder.pop) else { return };
        let mut account = self.take(&name);
        let before: Vec<Binding> =
            account.bindings.extract_if(.., |copy| copy.is_held_by(&holder.pop)).collect();
        for binding in reported.bindings.into_iter().take(DEVICES_MAX as usize) {
            let Some(mut copy) = self.read(&name, holder, binding) else {
                self.resources.counters.refuse(Refusal::BadPeerMessage);
                continue;
            };
            let known = before.iter().find(|known| known.token == copy.token);
            if let Some(known) = known {
                copy.standby = known.standby;
                copy.keep_alive_at = known.keep_alive_at;
            }
            if copy.origin.is_none() && known.is_none_or(|known| known.series != copy.series) {
                self.resources.phones.arrived.push((name.trunk.clone(), copy.token));
            }
            account.bindings.reserve_exact(1);
            account.bindings.push(copy);
        }
        self.keep(&name, account);
    }

    fn read(&mut self, name: &Aor, holder: &Holder, reported: PhoneBinding) -> Option<Binding> {
        if reported.encoded_len() > 2 * CONTACT_BYTES_MAX {
            return None;
        }
        let address = |bytes: Vec<u8>| NameAddr::parse(&Bytes::from(bytes)).ok();
        let longest = match name.is_user() {
            true => LAPSED_LIFETIME,
            false => Duration::from_secs(EXPIRES_MAX.into()),
        };
        let span = |ms: u64| Duration::from_millis(ms).min(longest);
        let flow = self.resources.phones.relay.read_flow(&holder.pop, reported.flow.as_ref()?)?;
        let origin = PopId::new(&reported.origin).ok().zip(reported.origin_remote.parse().ok());
        Some(Binding {
            holder: Some(holder.clone()),
            token: reported.token,
            device: reported.device,
            reg_id: reported.reg_id,
            series: reported.series,
            cseq: reported.cseq,
            contact: address(reported.contact)?,
            path: reported.path.into_iter().map(address).collect::<Option<_>>()?,
            agent: reported.agent,
            flow: Flow { trunk: TrunkTag::of(&name.trunk), ..flow },
            renewed: self.now.before(span(reported.age_ms)),
            expires: self.now + span(reported.left_ms),
            origin: origin.map(|(pop, remote)| Origin { pop, remote }),
            standby: None,
            keep_alive_at: Instant::ZERO,
            terms: None,
            is_closed: false,
            is_lapsed: reported.is_lapsed,
            signer: None,
            issued_s: None,
        })
    }
}
