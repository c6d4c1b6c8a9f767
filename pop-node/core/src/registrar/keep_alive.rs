//! Keeps the NAT mappings of UDP phones open, for this POP and for the standby that would adopt them.
//!
//! A NAT admits only addresses to which the phone has sent. So a second OPTIONS accompanies the usual one,
//! with the standby's address as `maddr` in its Via, and the phone responds there (RFC 3261 §18.2.2). That
//! opens the NAT for the standby and shows it the port. Neither has a transaction: the next round repeats
//! them.

use std::net::{IpAddr, SocketAddr};

use bytes::{BufMut, Bytes};
use pop_sip::sip::{Flow, Response, Transport, Uri};
use proto::id::TrunkId;
use proto::time::Duration;

use super::Registrar;
use crate::resources::phones::{Account, Aor, FOR_HOLDER};

/// The Call-ID of the second OPTIONS is this, the account, the binding's token and a random number.
const FOR_STANDBY: &str = "standby.";
const STUN_COOKIE: [u8; 4] = [0x21, 0x12, 0xa4, 0x42];

impl Registrar<'_> {
    /// Returns a random part of `range`.
    pub(super) fn spread(&mut self, range: Duration) -> Duration {
        range / 1_000 * u32::try_from(self.resources.ids.random() % 1_000).unwrap_or(0)
    }

    pub(super) fn send_keep_alives(&mut self, name: &TrunkId, account: &mut Account) {
        let interval = self.resources.keep_alive_interval(name);
        let now = self.now;
        for binding in &mut account.bindings {
            if !binding.needs_keep_alive() || binding.keep_alive_at > now {
                continue;
            }
            // Phones that came at once drift apart.
            binding.keep_alive_at = now + (interval - self.spread(interval / 8));
            let to = Uri { headers: None, ..binding.contact.uri.clone() };
            self.resources.send_keep_alive(binding.flow, &to);
            if let Some(standby) = self.standby_address(name, binding.flow.remote) {
                let via = format!("{standby};maddr={}", Uri::sip(None, standby).host);
                let call_id = format!("{FOR_STANDBY}{name}.{:x}.", binding.token);
                self.resources.send_bare_options(binding.flow, &to, &via, &call_id);
            }
        }
    }

    fn standby_address(&self, name: &TrunkId, phone: SocketAddr) -> Option<SocketAddr> {
        let homes = self.resources.homes(name);
        let standby = self
            .resources
            .view
            .pop(self.resources.standby_home(&homes, &self.resources.config.id)?)?;
        let read = |text: &String| text.strip_prefix("udp:")?.parse::<SocketAddr>().ok();
        standby.phone_addresses.iter().filter_map(read).find(|at| at.is_ipv4() == phone.is_ipv4())
    }

    /// Returns whether a response is to a keep-alive. Its status does not matter.
    pub(super) fn take_keep_alive_response(&mut self, flow: Flow, response: &Response) -> bool {
        let call_id = response.headers.call_id().unwrap_or_default();
        let Some(rest) = call_id.strip_prefix(FOR_STANDBY) else {
            return call_id.starts_with(FOR_HOLDER);
        };
        let mut parts = rest.split('.');
        let Some(Ok(name)) = parts.next().map(TrunkId::new) else { return true };
        let token = parts.next().and_then(|token| u64::from_str_radix(token, 16).ok());
        let mut account = self.resources.phones.table.take(&Aor::from(&name));
        let copy = account.bindings.iter_mut().find(|copy| {
            copy.holder.is_some()
                && Some(copy.token) == token
                && copy.flow.remote.ip() == flow.remote.ip()
        });
        if let Some(copy) = copy.filter(|_| flow.transport == Transport::Udp) {
            copy.standby = Some(flow).filter(|_| !self.resources.listens_at_via(&name));
            copy.keep_alive_at = self.now + self.resources.keep_alive_interval(&name);
        }
        self.resources.phones.table.keep(&Aor::from(&name), account);
        true
    }
}

/// Returns the response to a STUN Binding request, by which a phone checks its flow (RFC 5626 §8).
pub(super) fn answer_stun(request: &[u8], source: SocketAddr) -> Option<Bytes> {
    let is_binding = request.starts_with(&[0, 1]);
    // The cookie and the transaction's id are also what the address is masked with (RFC 5389 §15.2).
    let mask = request.get(4..20).filter(|mask| is_binding && mask.starts_with(&STUN_COOKIE))?;
    let (family, length, address) = match source.ip() {
        IpAddr::V4(ip) => (1, 8, ip.octets().to_vec()),
        IpAddr::V6(ip) => (2, 20, ip.octets().to_vec()),
    };
    let mut response: Vec<u8> = vec![1, 1, 0, length + 4];
    response.put_slice(mask);
    response.put_slice(&[0, 0x20, 0, length, 0, family]);
    response.put_u16(source.port() ^ 0x2112);
    response.extend(address.iter().zip(mask).map(|(byte, mask)| byte ^ mask));
    Some(response.into())
}
