//! `phones.` below the SIP domain has the same records, made from the POPs' listeners for phones.

use hickory_proto::rr::{Name, RecordType};
use proto::control::Pop;

use super::{Settings, Zone};

const LABEL: &str = "phones";

/// The types that steer clients. All others belong to the zone itself, since `phones.` is not delegated.
pub(super) const STEERING: [RecordType; 4] =
    [RecordType::NAPTR, RecordType::SRV, RecordType::A, RecordType::AAAA];

impl Zone {
    /// A POP that is called `phones` keeps its name.
    pub(super) fn with_phones(mut self, pops: &[Pop]) -> Self {
        let with_phone_addresses = |pop: &Pop| Pop {
            sip_addresses: pop.phone_addresses.clone(),
            phone_addresses: Vec::new(),
            ..pop.clone()
        };
        let pops: Vec<Pop> = pops
            .iter()
            .filter(|pop| !pop.phone_addresses.is_empty())
            .map(with_phone_addresses)
            .collect();
        if let Ok(zone) = self.settings.zone.prepend_label(LABEL)
            && !pops.is_empty()
            && !self.names.contains_key(&zone)
        {
            let phones = Self::new(Settings { zone, ..self.settings.clone() }, 0, &pops);
            self.names.extend(phones.names.clone());
            self.phones = Some(Box::new(phones));
        }
        self
    }

    pub(super) fn phones_with(&self, name: &Name) -> Option<&Self> {
        self.phones.as_deref().filter(|phones| phones.names.contains_key(name))
    }
}
