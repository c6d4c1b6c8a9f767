//! Which users of a SIP address, other than telephone numbers, a program may call.

use proto::centre::is_user;
use proto::control::Trunk;
use proto::e164::E164;
use proto::id::TrunkId;
use proto::profile::phone::is_browser;
use proto::short_codes;

use crate::view::View;

const NAME_BYTES_MAX: usize = 128;
const EXTENSION_DIGITS_MAX: usize = 6;
const PBX_EXTENSION_DIGITS_MAX: usize = 4;
const DIGITS_IN_A_ROW_MAX: usize = 8;
/// Towards a carrier, the digits of a name make no number, and no row of them makes a short code.
const PUBLIC_DIGITS_MAX: usize = 4;
const PUBLIC_DIGITS_IN_A_ROW_MAX: usize = 2;

/// Returns whether the user of a SIP URI has the form of a name or an extension.
pub fn is_sip_name(user: &str) -> bool {
    let is_extension = (1..=EXTENSION_DIGITS_MAX).contains(&user.len())
        && user.bytes().all(|byte| byte.is_ascii_digit());
    let is_uuid = user.split('-').map(str::len).eq([8, 4, 4, 4, 12])
        && user.bytes().all(|byte| byte == b'-' || byte.is_ascii_hexdigit())
        && user.bytes().any(|byte| byte.is_ascii_alphabetic());
    is_extension || is_uuid || is_word(user, DIGITS_IN_A_ROW_MAX)
}

/// Returns whether a user is a name at this trunk. A browser dials nothing on, so any of its users is one.
pub(crate) fn is_name_at(trunk: Option<&Trunk>, user: &str) -> bool {
    if trunk.is_some_and(is_browser) { is_user(user) } else { is_sip_name(user) }
}

/// Returns whether a program whose number is `own` may call this user as a name or an extension.
///
/// A carrier may drop the letters and dial the rest, which no closed destination, cap or price would see.
pub fn may_call_name(view: &View, trunk: &str, user: &str, own: &str) -> bool {
    if TrunkId::new(trunk).ok().and_then(|id| view.trunk(&id)).is_some_and(is_browser) {
        return is_user(user);
    }
    let is_plain =
        is_word(user, PUBLIC_DIGITS_IN_A_ROW_MAX) && count_digits(user) <= PUBLIC_DIGITS_MAX;
    is_plain || is_sip_name(user) && !is_short_code(view, user, own) && !is_public(view, trunk)
}

/// Only a letter ends a row of digits, because peers skip separators.
fn is_word(user: &str, digits_in_a_row_max: usize) -> bool {
    let is_letter = |c: char| c.is_ascii_alphabetic();
    user.starts_with(is_letter)
        && user.len() <= NAME_BYTES_MAX
        && user.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.~+=".contains(&byte))
        && user.split(is_letter).all(|row| count_digits(row) <= digits_in_a_row_max)
}

fn count_digits(text: &str) -> usize {
    text.bytes().filter(u8::is_ascii_digit).count()
}

/// Listed codes of the length of a PBX's extensions count only if they are for emergencies.
fn is_short_code(view: &View, user: &str, own: &str) -> bool {
    let Some(own) = E164::parse(own).ok().filter(|_| short_codes::is_code(user)) else {
        return false;
    };
    let code = format!("+{}{user}", own.country_code());
    if user.len() > PBX_EXTENSION_DIGITS_MAX {
        return view.parse_called(&code).is_some_and(|code| code.short_code().is_some());
    }
    view.declared_code(&code, None).is_some()
        || short_codes::emergency_numbers(own.country_code()).iter().any(|code| code == user)
}

/// Returns whether the trunk has a rate deck or is in a route.
fn is_public(view: &View, trunk: &str) -> bool {
    let mut candidates = view.routes().flat_map(|(_, route)| &route.candidates);
    view.prices().has_deck(trunk) || candidates.any(|candidate| candidate.trunk_id == trunk)
}
