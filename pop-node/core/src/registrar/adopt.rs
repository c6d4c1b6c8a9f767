//! Adoption of a UDP binding whose holder is lost: the first other home continues it without involving the
//! phone.
//!
//! No verdict is needed, since adopting too early does no harm. A POP that returns takes its bindings back,
//! because the phones' NATs are still open for its address.

use pop_sip::sip::{Flow, Transport, TrunkTag};
use proto::id::PopId;
use proto::profile::phone::DEVICES_MAX;
use proto::time::Duration;

use super::Registrar;
use crate::resources::phones::{Account, Aor, Binding, Origin};

/// An adopted binding lasts at least so long: the phone's next REGISTER goes to the lost POP first.
const GRACE: Duration = Duration::from_secs(120);

impl Registrar<'_> {
    pub(super) fn adopt(&mut self, name: &Aor, account: &mut Account, homes: &[PopId]) {
        let is_genuine = |one: &&Binding| one.origin.is_none() && self.resources.is_usable(one);
        let genuine: Vec<u64> =
            account.bindings.iter().filter(is_genuine).map(|one| one.device).collect();
        account.remove(|one| {
            one.is_held_here() && one.origin.is_some() && genuine.contains(&one.device)
        });
        // Each round uses up a copy.
        while let Some(mut ours) = (account.bindings.iter())
            .filter(|copy| copy.flow.transport == Transport::Udp && !genuine.contains(&copy.device))
            .find_map(|copy| {
                self.take_back(copy, account).or_else(|| self.inherit(copy, account, homes))
            })
        {
            account.remove(|copy| copy.token == ours.token);
            ours.token = self.new_token();
            ours.flow.trunk = TrunkTag::of(&name.trunk);
            if ours.keep_alive_at <= self.now {
                ours.keep_alive_at =
                    self.now + self.spread(self.resources.keep_alive_interval(&name.trunk));
            }
            self.resources.counters.phones_adopted += 1;
            account.hold(ours, DEVICES_MAX);
        }
    }

    fn take_back(&self, copy: &Binding, account: &Account) -> Option<Binding> {
        let own = &self.resources.config.id;
        let origin = copy.origin.as_ref().filter(|_| !self.resources.view.is_standby(own));
        let origin = origin.filter(|origin| origin.pop == *own)?;
        let flow = self.resources.direct_phone_flow(origin.remote)?;
        account.held().all(|one| one.device != copy.device).then(|| held_on(flow, copy))
    }

    fn inherit(&self, copy: &Binding, account: &Account, homes: &[PopId]) -> Option<Binding> {
        let holder = &copy.holder.as_ref()?.pop;
        let leads_there =
            |one: &Binding| one.device == copy.device && self.resources.is_usable(one);
        if account.bindings.iter().any(leads_there)
            || *self.resources.standby_home(homes, holder)? != self.resources.config.id
        {
            return None;
        }
        let flow = copy.standby.or_else(|| self.resources.direct_phone_flow(copy.flow.remote))?;
        let origin =
            copy.origin.clone().unwrap_or(Origin { pop: holder.clone(), remote: copy.flow.remote });
        Some(Binding {
            origin: Some(origin),
            expires: copy.expires.max(self.now + GRACE),
            ..held_on(flow, copy)
        })
    }
}

fn held_on(flow: Flow, copy: &Binding) -> Binding {
    Binding { holder: None, flow, origin: None, standby: None, ..copy.clone() }
}
