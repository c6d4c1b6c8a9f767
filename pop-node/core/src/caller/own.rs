//! Replaces a foreign caller ID in a call to a trunk with `identity.own_caller_only`.
//!
//! The call then looks like one that the own number places: whatever named, signed or located the real caller is
//! left out. A number that somebody has withheld stays withheld, except in an emergency call.

use proto::call::{CallSetup, Caller};
use proto::control::{IdentityOptions, NumberState};
use proto::e164::E164;
use proto::id::TrunkId;
use proto::time::Instant;

use super::emergency::is_emergency;
use super::{is_sent_on, options, owns};
use crate::view::{CallerIds, View};

/// Returns the real caller if it was replaced. Without any own number to show, the call stays as it is.
pub(crate) fn replace_foreign(
    setup: &mut CallSetup,
    view: &View,
    own_numbers: &mut CallerIds,
    now: Instant,
) -> Option<Box<Caller>> {
    trunk_options(&setup.trunk_id, view).filter(|options| options.own_caller_only)?;
    let unnamed = || Box::new(Caller { number: setup.from.clone(), ..Caller::default() });
    let real = setup.caller.clone().unwrap_or_else(unnamed);
    let origin = Origin::of(setup, &real, view);
    let is_forwarded = is_sent_on(&real) || origin.called.is_some();
    let emergency = view.parse_called(&setup.to).filter(|to| is_emergency(&real, to));
    let is_own = origin.is_own(&real.number);
    // The carrier may refuse an anonymous From.
    if is_own && !(real.withheld && (is_forwarded || emergency.is_some())) {
        return None;
    }
    let number = (is_own && emergency.is_some())
        .then_some(real.number.as_str())
        .or_else(|| origin.dialled())
        .or_else(|| origin.default_caller())
        .or_else(|| origin.closest(own_numbers, emergency.as_ref(), now))
        .or_else(|| origin.number_of_app())?
        .to_owned();

    let withheld_steps = real.forwardings.iter().filter(|step| step.withheld);
    let withheld: Vec<_> = withheld_steps
        .map(|step| &step.number)
        .chain(real.withheld.then_some(&real.number))
        .collect();
    let mut shown = Caller {
        // Somebody who withholds and dials out does not want the company's number shown either.
        withheld: withheld.contains(&&number) || (real.withheld && !is_forwarded),
        number,
        service: real.service.clone(),
        // Passed headers may hold any number of the call.
        passed: if withheld.is_empty() { real.passed.clone() } else { Vec::new() },
        ..Caller::default()
    };
    if emergency.is_some() {
        shown.withheld = false;
        shown.geolocation.clone_from(&real.geolocation);
        shown.locations.clone_from(&real.locations);
    }
    setup.caller = Some(Box::new(shown));
    Some(real)
}

/// Returns whether the call was forwarded or transferred, and shows no number of the inventory.
pub(crate) fn shows_foreign(caller: &Caller, view: &View) -> bool {
    is_sent_on(caller) && (caller.withheld || tenant_of(&caller.number, view).is_none())
}

fn trunk_options<'a>(id: &str, view: &'a View) -> Option<&'a IdentityOptions> {
    view.trunk(&TrunkId::new(id).ok()?).map(options)
}

/// Returns the tenant that has this number now.
fn tenant_of<'a>(number: &str, view: &'a View) -> Option<&'a str> {
    use NumberState::{Active, Pending, PortingIn, PortingOut, Suspended};
    let number = view.number(number)?;
    matches!(number.state(), Active | Pending | PortingIn | PortingOut | Suspended)
        .then_some(&number.tenant)
}

/// The app, trunk or number that causes a call.
struct Origin<'a> {
    view: &'a View,
    setup: &'a CallSetup,
    caller: &'a Caller,
    /// The called number, if it is one of the inventory that is routed to the trunk.
    called: Option<&'a str>,
    /// The options of the PBX or phone that calls, forwards or transfers.
    source: Option<&'a IdentityOptions>,
}

impl<'a> Origin<'a> {
    fn of(setup: &'a CallSetup, caller: &'a Caller, view: &'a View) -> Self {
        let called = Some(setup.to.as_str()).filter(|to| tenant_of(to, view).is_some());
        // A call to an own number may come from a carrier, whose caller IDs are not ours.
        let source = trunk_options(&setup.source_trunk, view).filter(|_| called.is_none());
        Self { view, setup, caller, called, source }
    }

    fn is_own(&self, number: &str) -> bool {
        tenant_of(number, self.view).is_some() || self.is_of_source(number)
    }

    fn is_of_source(&self, number: &str) -> bool {
        self.default_caller() == Some(number)
            || self.source.is_some_and(|options| owns(options, number))
    }

    fn default_caller(&self) -> Option<&'a str> {
        Some(self.source?.default_caller.as_str()).filter(|number| !number.is_empty())
    }

    /// The earliest comes first.
    fn forwarders(&self) -> impl DoubleEndedIterator<Item = &'a str> {
        let shown = self.caller.forwardings.iter().filter(|step| !step.withheld);
        shown.map(|step| step.number.as_str()).chain([self.caller.unverified_forwarder.as_str()])
    }

    /// Returns the tenant whose call it is, as far as the app, a grant or a forwarding number says.
    fn known_tenant(&self) -> Option<&'a str> {
        let Self { view, setup, .. } = *self;
        let app = setup.program.as_ref().map_or(&setup.source_app, |placed| &placed.app_id);
        let of_app = view.app(app).map(|app| app.tenant.as_str());
        of_app.filter(|tenant| !tenant.is_empty()).or_else(|| {
            let forwarder = self.forwarders().rev().find_map(|number| tenant_of(number, view));
            match view.tenants_of_trunk(&setup.source_trunk) {
                None => forwarder,
                Some(granted) if granted.len() == 1 => granted.first().map(String::as_str),
                Some(granted) => forwarder.filter(|tenant| granted.contains(*tenant)),
            }
        })
    }

    fn tenant(&self) -> Option<&'a str> {
        let source = Some(self.setup.source_trunk.as_str()).filter(|id| !id.is_empty());
        self.known_tenant().or_else(|| self.view.tenant_routed_to(source?))
    }

    /// Returns the tenant's number that is closest to the callee's. An emergency service finds the address by the
    /// number, so it gets the one closest to the caller's, and none of another country.
    fn closest<'n>(
        &self,
        own_numbers: &'n mut CallerIds,
        emergency: Option<&E164>,
        now: Instant,
    ) -> Option<&'n str> {
        let tenant = self.tenant()?;
        let Some(to) = emergency else {
            return own_numbers.choose(self.view, tenant, &self.setup.to, now);
        };
        let country = format!("+{}", to.country_code());
        let caller = &self.caller.number;
        let near = if caller.starts_with(&country) { caller } else { &country };
        own_numbers.choose(self.view, tenant, near, now).filter(|it| it.starts_with(&country))
    }

    /// Returns the own number that the caller dialled. Another tenant's forwarding number does not count.
    fn dialled(&self) -> Option<&'a str> {
        let tenant = self.known_tenant();
        let is_ours = |number: &&str| match tenant_of(number, self.view) {
            None => self.is_of_source(number),
            owner => owner == tenant,
        };
        self.forwarders().find(is_ours).or(self.called)
    }

    /// Returns the number at which an app took the call. A route can lead there without the inventory.
    fn number_of_app(&self) -> Option<&'a str> {
        let is_added = !self.setup.source_app.is_empty() && !self.caller.is_transferred;
        self.caller.forwardings.last().filter(|_| is_added).map(|step| step.number.as_str())
    }
}
