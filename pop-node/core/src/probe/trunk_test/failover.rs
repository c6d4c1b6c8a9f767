//! What a failover test saw at both POPs, and whether that proves that the carrier follows a move.

use proto::call::TestMoveResult;
use proto::id::PopId;
use proto::time::Instant;

use super::TestReport;

/// In less time a peer cannot echo enough beeps, nor show that its media stays away.
const LISTENED_MIN_MS: u32 = 2_500;
/// A BYE that reaches the old POP sooner after the 200 may have left before it.
const CROSSING_MS: u32 = 1_000;

#[derive(Debug, Clone)]
pub struct FailoverReport {
    pub standby: PopId,
    pub is_encrypted: bool,
    /// `None` if the call was not moved, or the standby has not reported.
    pub result: Option<TestMoveResult>,
    pub moved_at: Instant,
    pub reported_at: Instant,
    pub has_bye_at_old_address: bool,
    /// The peer's RTP came to the old POP until the end.
    pub has_media_at_old_address: bool,
}

/// Whether a carrier follows a move, or the first thing that it does wrong.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FailoverVerdict {
    Follows,
    /// Audio followed both ways, and the peer's BYE came to neither POP.
    FollowsByeUnchecked,
    /// The call had no audio before the move, or a POP could not do its part.
    NotTested,
    /// The peer hung up too early.
    TooShort,
    /// Its audio followed, but nothing shows whether ours reaches it.
    Unverified,
    NoResponse,
    Rejected,
    OldMediaTarget,
    /// Its RTP reaches neither POP.
    NoMedia,
    OldSrtpKey,
    /// Its audio followed, but it no longer echoes ours.
    OneWayAudio,
    ByeToOldAddress,
}

impl FailoverVerdict {
    /// Returns the name for programs.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Follows => "follows",
            Self::FollowsByeUnchecked => "follows_bye_unchecked",
            Self::NotTested => "not_tested",
            Self::TooShort => "too_short",
            Self::Unverified => "unverified",
            Self::NoResponse => "no_response",
            Self::Rejected => "rejected",
            Self::OldMediaTarget => "old_media_target",
            Self::NoMedia => "no_media",
            Self::OldSrtpKey => "old_srtp_key",
            Self::OneWayAudio => "one_way_audio",
            Self::ByeToOldAddress => "bye_to_old_address",
        }
    }

    /// Returns `proved`, `unproved` or `failed`.
    pub const fn result(self) -> &'static str {
        match self {
            Self::Follows => "proved",
            Self::FollowsByeUnchecked | Self::NotTested | Self::TooShort | Self::Unverified => {
                "unproved"
            }
            Self::NoResponse
            | Self::Rejected
            | Self::OldMediaTarget
            | Self::NoMedia
            | Self::OldSrtpKey
            | Self::OneWayAudio
            | Self::ByeToOldAddress => "failed",
        }
    }
}

impl TestReport {
    /// Returns `None` if no move was ordered.
    pub fn failover_verdict(&self) -> Option<FailoverVerdict> {
        let failover = self.failover.as_ref()?;
        let result = failover.result.as_ref().filter(|result| result.failure.is_empty());
        let Some(result) = result.filter(|_| self.local_failure.is_none()) else {
            return Some(FailoverVerdict::NotTested);
        };
        let took = failover.reported_at.since(failover.moved_at);
        Some(match result.status {
            200..300 => failover
                .verdict_after_200(result, self.heard.is_some_and(|heard| heard.echo.is_some())),
            // A callee that hears nothing hangs up before the re-INVITE times out.
            0 if took.as_millis() >= LISTENED_MIN_MS.into() => FailoverVerdict::NoResponse,
            _ if failover.has_bye_at_old_address || result.got_bye => FailoverVerdict::TooShort,
            0 => FailoverVerdict::NoResponse,
            _ => FailoverVerdict::Rejected,
        })
    }
}

impl FailoverReport {
    const fn verdict_after_200(&self, result: &TestMoveResult, had_echo: bool) -> FailoverVerdict {
        let has_listened = result.listened_ms >= LISTENED_MIN_MS;
        let hung_up = result.got_bye || self.has_bye_at_old_address;
        if result.packets == 0 && (has_listened || !hung_up) {
            match (result.has_wrong_key, self.has_media_at_old_address) {
                (true, _) => FailoverVerdict::OldSrtpKey,
                (false, true) => FailoverVerdict::OldMediaTarget,
                (false, false) => FailoverVerdict::NoMedia,
            }
        } else if self.has_bye_at_old_address && result.listened_ms >= CROSSING_MS {
            FailoverVerdict::ByeToOldAddress
        } else if result.has_echo || has_listened && !had_echo && result.has_report {
            if result.got_bye {
                FailoverVerdict::Follows
            } else {
                FailoverVerdict::FollowsByeUnchecked
            }
        } else if !has_listened {
            FailoverVerdict::TooShort
        } else if !had_echo {
            FailoverVerdict::Unverified
        } else if self.is_encrypted {
            FailoverVerdict::OldSrtpKey
        } else {
            FailoverVerdict::OneWayAudio
        }
    }
}
