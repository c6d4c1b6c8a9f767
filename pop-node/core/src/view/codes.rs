//! The emergency numbers and short codes that operators add. Each trunk's apply to the whole mesh, because
//! both legs of a call must read a number alike.

use std::collections::BTreeMap;

use proto::control::Trunk;
use proto::e164::E164;
use proto::short_codes::DIGITS;

use super::View;

/// An exit code and a country code, such as 011353, may stand before a code.
const PREFIX_DIGITS_MAX: usize = 6;

/// The values count the trunks that declare a key.
#[derive(Debug, Clone, PartialEq, Default)]
pub(super) struct DeclaredCodes {
    /// The keys are "+", the country code and the code, and whether it is for emergencies.
    codes: BTreeMap<(String, bool), usize>,
    /// The keys are the emergency numbers without their country.
    emergency_numbers: BTreeMap<String, usize>,
}

impl DeclaredCodes {
    pub(super) fn insert(&mut self, trunk: &Trunk) {
        self.count(trunk, 1);
    }

    pub(super) fn remove(&mut self, trunk: &Trunk) {
        self.count(trunk, -1);
    }

    fn count(&mut self, trunk: &Trunk, change: isize) {
        let Some(options) = trunk.profile.as_ref().and_then(|it| it.numbers.as_ref()) else {
            return;
        };
        for (list, is_urgent) in [(&options.emergency_numbers, true), (&options.short_codes, false)]
        {
            for dialled in list {
                let Some(code) = E164::short_in(dialled, Some(&trunk.default_region)) else {
                    continue;
                };
                count_key(&mut self.codes, (code.as_str().to_owned(), is_urgent), change);
                if is_urgent {
                    count_key(&mut self.emergency_numbers, dialled.clone(), change);
                }
            }
        }
    }
}

fn count_key<K: Ord>(counts: &mut BTreeMap<K, usize>, key: K, change: isize) {
    let count = counts.remove(&key).unwrap_or(0).saturating_add_signed(change);
    if count > 0 {
        counts.insert(key, count);
    }
}

impl View {
    /// Reads a called number as [`E164::parse_called`] does, and knows the operator's codes too.
    pub fn parse_called(&self, text: &str) -> Option<E164> {
        self.declared_code(text, None).or_else(|| E164::parse_called(text).ok())
    }

    /// Returns the operator's code that is dialled like this in `region`, or written with its country code.
    pub(crate) fn declared_code(&self, text: &str, region: Option<&str>) -> Option<E164> {
        if self.codes.codes.is_empty() {
            return None;
        }
        let code = E164::short_in(text, region)?;
        let has = |is_urgent| self.codes.codes.contains_key(&(code.as_str().to_owned(), is_urgent));
        if has(true) { Some(code.into_emergency()) } else { has(false).then_some(code) }
    }

    pub(crate) fn is_declared_emergency(&self, code: &E164) -> bool {
        self.codes.codes.contains_key(&(code.as_str().to_owned(), true))
    }

    /// Returns whether dialled digits may be one of the operator's emergency numbers. Errs towards yes.
    pub(crate) fn may_be_declared_emergency(&self, dialled: &str) -> bool {
        let starts = DIGITS.filter_map(|length| dialled.len().checked_sub(length));
        let mut endings =
            starts.filter(|start| *start <= PREFIX_DIGITS_MAX).filter_map(|at| dialled.get(at..));
        endings.any(|ending| self.codes.emergency_numbers.contains_key(ending))
    }
}
