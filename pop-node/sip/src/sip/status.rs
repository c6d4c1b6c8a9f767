//! Response status codes (RFC 3261 §7.2 and §21).

use std::fmt;

/// A status code from 100 to 699, with or without a name. `Display` and `Debug` write the number.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Status(u16);

/// The first digit of a status code.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum StatusClass {
    Provisional,
    Success,
    Redirection,
    RequestFailure,
    ServerFailure,
    GlobalFailure,
}

impl Status {
    /// Returns `None` unless `code` is from 100 to 699.
    pub const fn new(code: u16) -> Option<Self> {
        if matches!(code, 100..=699) { Some(Self(code)) } else { None }
    }

    /// Like [`Status::new`], for a protobuf field.
    pub fn from_u32(code: u32) -> Option<Self> {
        Self::new(u16::try_from(code).ok()?)
    }

    pub const fn code(self) -> u16 {
        self.0
    }

    pub const fn class(self) -> StatusClass {
        match self.0 / 100 {
            1 => StatusClass::Provisional,
            2 => StatusClass::Success,
            3 => StatusClass::Redirection,
            4 => StatusClass::RequestFailure,
            5 => StatusClass::ServerFailure,
            _ => StatusClass::GlobalFailure,
        }
    }

    /// Returns true for 1xx.
    pub const fn is_provisional(self) -> bool {
        matches!(self.class(), StatusClass::Provisional)
    }

    /// Returns true for 2xx to 6xx.
    pub const fn is_final(self) -> bool {
        !self.is_provisional()
    }

    /// Returns true for 2xx.
    pub const fn is_success(self) -> bool {
        matches!(self.class(), StatusClass::Success)
    }

    /// Returns true for 3xx to 6xx: final, and not a success.
    pub const fn is_failure(self) -> bool {
        self.is_final() && !self.is_success()
    }

    /// Returns true for 3xx.
    pub const fn is_redirection(self) -> bool {
        matches!(self.class(), StatusClass::Redirection)
    }

    /// Returns true for 5xx.
    pub const fn is_server_failure(self) -> bool {
        matches!(self.class(), StatusClass::ServerFailure)
    }

    /// Returns true for 6xx.
    pub const fn is_global_failure(self) -> bool {
        matches!(self.class(), StatusClass::GlobalFailure)
    }

    /// Returns true for 401 and 407, which ask for credentials (RFC 3261 §22).
    pub const fn is_challenge(self) -> bool {
        matches!(self, Self::UNAUTHORIZED | Self::PROXY_AUTHENTICATION_REQUIRED)
    }

    /// Returns true for 180, 181 and 182: the caller waits for the callee to answer.
    pub const fn is_alerting(self) -> bool {
        matches!(self, Self::RINGING | Self::CALL_IS_BEING_FORWARDED | Self::QUEUED)
    }

    /// Returns true for 408 and 481, which within a dialog end it (RFC 3261 §12.2.1.2).
    pub const fn ends_dialog(self) -> bool {
        matches!(self, Self::REQUEST_TIMEOUT | Self::CALL_DOES_NOT_EXIST)
    }

    /// Returns true for 415, 488 and 606, with which a peer rejects an SDP offer.
    pub const fn rejects_offer(self) -> bool {
        matches!(
            self,
            Self::UNSUPPORTED_MEDIA_TYPE
                | Self::NOT_ACCEPTABLE_HERE
                | Self::NOT_ACCEPTABLE_ANYWHERE
        )
    }
}

impl StatusClass {
    const fn reason_phrase(self) -> &'static str {
        match self {
            Self::Provisional => "Progress",
            Self::Success => "OK",
            Self::Redirection => "Redirection",
            Self::RequestFailure => "Request Failure",
            Self::ServerFailure => "Server Failure",
            Self::GlobalFailure => "Global Failure",
        }
    }
}

macro_rules! statuses {
    ($($(#[$doc:meta])* $name:ident = $code:literal, $phrase:literal;)+) => {
        impl Status {
            $($(#[$doc])* pub const $name: Self = Self($code);)+

            /// Returns the standard reason phrase, or that of the class for a code without one.
            pub const fn reason_phrase(self) -> &'static str {
                match self {
                    $(Self::$name => $phrase,)+
                    _ => self.class().reason_phrase(),
                }
            }
        }
    };
}

statuses! {
    TRYING = 100, "Trying";
    RINGING = 180, "Ringing";
    CALL_IS_BEING_FORWARDED = 181, "Call Is Being Forwarded";
    QUEUED = 182, "Queued";
    SESSION_PROGRESS = 183, "Session Progress";
    /// RFC 6228.
    EARLY_DIALOG_TERMINATED = 199, "Early Dialog Terminated";
    OK = 200, "OK";
    /// RFC 3515 §2.4.2.
    ACCEPTED = 202, "Accepted";
    MULTIPLE_CHOICES = 300, "Multiple Choices";
    MOVED_PERMANENTLY = 301, "Moved Permanently";
    MOVED_TEMPORARILY = 302, "Moved Temporarily";
    USE_PROXY = 305, "Use Proxy";
    ALTERNATIVE_SERVICE = 380, "Alternative Service";
    BAD_REQUEST = 400, "Bad Request";
    UNAUTHORIZED = 401, "Unauthorized";
    FORBIDDEN = 403, "Forbidden";
    NOT_FOUND = 404, "Not Found";
    METHOD_NOT_ALLOWED = 405, "Method Not Allowed";
    NOT_ACCEPTABLE = 406, "Not Acceptable";
    PROXY_AUTHENTICATION_REQUIRED = 407, "Proxy Authentication Required";
    REQUEST_TIMEOUT = 408, "Request Timeout";
    GONE = 410, "Gone";
    REQUEST_ENTITY_TOO_LARGE = 413, "Request Entity Too Large";
    REQUEST_URI_TOO_LONG = 414, "Request-URI Too Long";
    UNSUPPORTED_MEDIA_TYPE = 415, "Unsupported Media Type";
    UNSUPPORTED_URI_SCHEME = 416, "Unsupported URI Scheme";
    BAD_EXTENSION = 420, "Bad Extension";
    EXTENSION_REQUIRED = 421, "Extension Required";
    /// RFC 4028 §6.
    SESSION_INTERVAL_TOO_SMALL = 422, "Session Interval Too Small";
    INTERVAL_TOO_BRIEF = 423, "Interval Too Brief";
    /// RFC 6086.
    BAD_INFO_PACKAGE = 469, "Bad Info Package";
    TEMPORARILY_UNAVAILABLE = 480, "Temporarily Unavailable";
    /// Also for a transaction that does not exist.
    CALL_DOES_NOT_EXIST = 481, "Call/Transaction Does Not Exist";
    LOOP_DETECTED = 482, "Loop Detected";
    TOO_MANY_HOPS = 483, "Too Many Hops";
    ADDRESS_INCOMPLETE = 484, "Address Incomplete";
    AMBIGUOUS = 485, "Ambiguous";
    BUSY_HERE = 486, "Busy Here";
    REQUEST_TERMINATED = 487, "Request Terminated";
    NOT_ACCEPTABLE_HERE = 488, "Not Acceptable Here";
    /// RFC 6665 §8.3.2.
    BAD_EVENT = 489, "Bad Event";
    REQUEST_PENDING = 491, "Request Pending";
    UNDECIPHERABLE = 493, "Undecipherable";
    SERVER_INTERNAL_ERROR = 500, "Server Internal Error";
    NOT_IMPLEMENTED = 501, "Not Implemented";
    BAD_GATEWAY = 502, "Bad Gateway";
    SERVICE_UNAVAILABLE = 503, "Service Unavailable";
    SERVER_TIMEOUT = 504, "Server Time-out";
    VERSION_NOT_SUPPORTED = 505, "Version Not Supported";
    MESSAGE_TOO_LARGE = 513, "Message Too Large";
    BUSY_EVERYWHERE = 600, "Busy Everywhere";
    DECLINE = 603, "Decline";
    DOES_NOT_EXIST_ANYWHERE = 604, "Does Not Exist Anywhere";
    /// Named apart from 406, which has the same reason phrase.
    NOT_ACCEPTABLE_ANYWHERE = 606, "Not Acceptable";
    /// RFC 8688.
    REJECTED = 608, "Rejected";
}

/// Codes that are sent with the reason phrase of their class.
impl Status {
    /// RFC 6442 §4.3.
    pub const BAD_LOCATION_INFORMATION: Self = Self(424);
    /// RFC 5626 §11.5.
    pub const FLOW_FAILED: Self = Self(430);
    /// RFC 5626 §11.6.
    pub const FIRST_HOP_LACKS_OUTBOUND_SUPPORT: Self = Self(439);
}

impl From<Status> for u32 {
    fn from(status: Status) -> Self {
        status.0.into()
    }
}

impl PartialEq<u16> for Status {
    fn eq(&self, code: &u16) -> bool {
        self.0 == *code
    }
}

impl fmt::Display for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}

impl fmt::Debug for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_100_to_699_are_statuses() {
        let codes = [0, 99, 100, 699, 700, 65_536 + 200, u32::MAX];
        let valid: Vec<_> = codes.into_iter().filter_map(Status::from_u32).collect();
        assert_eq!(valid, [100, 699]);
    }

    #[test]
    fn predicates_cover_exactly_their_codes() {
        let check = |predicate: fn(Status) -> bool, codes: std::ops::Range<u16>| {
            for status in (0..1_000).filter_map(Status::new) {
                assert_eq!(predicate(status), codes.contains(&status.code()), "{status}");
            }
        };
        check(Status::is_provisional, 100..200);
        check(Status::is_alerting, 180..183);
        check(Status::is_final, 200..700);
        check(Status::is_success, 200..300);
        check(Status::is_failure, 300..700);
        check(Status::is_redirection, 300..400);
        check(Status::is_server_failure, 500..600);
        check(Status::is_global_failure, 600..700);
    }

    #[test]
    fn a_status_prints_as_its_number_and_has_a_phrase() {
        assert_eq!(format!("{0} {0:?}", Status::BAD_EVENT), "489 489");
        assert_eq!(Status::BAD_EVENT.reason_phrase(), "Bad Event");
        assert_eq!(Status::new(499).map(Status::reason_phrase), Some("Request Failure"));
    }
}
