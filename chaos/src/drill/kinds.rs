//! The kinds of calls in a drill, and which call is of which kind. Pure.

/// What is special about a call.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// Nothing.
    Plain,
    /// One side has the other on hold when the fault comes, and takes it back afterwards.
    Held,
    /// Media between the caller and its POP is encrypted, with a sequence number that began anew.
    Srtp,
    /// Both sides refuse the first re-INVITE, with 491 or with 503 and Retry-After.
    Stubborn,
    /// One side speaks PCMU, the other PCMA.
    Transcoded,
    /// The callee is sipp.
    Sipp,
    /// The callee is baresip.
    Baresip,
}

impl Kind {
    pub const fn words(self) -> &'static str {
        match self {
            Self::Plain => "plain",
            Self::Held => "held",
            Self::Srtp => "SRTP",
            Self::Stubborn => "stubborn",
            Self::Transcoded => "transcoded",
            Self::Sipp => "sipp",
            Self::Baresip => "baresip",
        }
    }
}

/// Percent of the calls that stay.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub struct Shares {
    /// On hold.
    pub held: f64,
    /// Encrypted.
    pub srtp: f64,
    /// With sides that refuse to move at first.
    pub stubborn: f64,
    /// Whose sides have no codec in common.
    pub transcoded: f64,
}

impl Shares {
    /// What is special about a call, by its number: spread evenly over all flows.
    pub fn kind(&self, call: u32) -> Kind {
        // 61 and 100 have no common divisor, so a hundred calls take each place once.
        let place = f64::from(call % 100 * 61 % 100);
        if place < self.held {
            Kind::Held
        } else if place < self.held + self.srtp {
            Kind::Srtp
        } else if place < self.held + self.srtp + self.stubborn {
            Kind::Stubborn
        } else if place < self.sum() {
            Kind::Transcoded
        } else {
            Kind::Plain
        }
    }

    pub(super) const fn sum(&self) -> f64 {
        self.held + self.srtp + self.stubborn + self.transcoded
    }
}
