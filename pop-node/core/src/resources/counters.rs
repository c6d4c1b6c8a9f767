//! Totals since start, for the shell's metrics.

use pop_sip::sdp::offer_answer::NegotiationError;

macro_rules! refusals {
    ($($(#[$doc:meta])* $name:ident = $label:literal),* $(,)?) => {
        /// Why a call or message was refused or dropped before it became a call of ours. Each has a counter.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Refusal {
            $($(#[$doc])* $name),*
        }

        impl Refusal {
            /// All reasons, in the order of their counters.
            pub const ALL: &'static [Self] = &[$(Self::$name),*];

            /// Returns the name in metrics.
            pub const fn name(self) -> &'static str {
                match self { $(Self::$name => $label),* }
            }
        }
    };
}

refusals! {
    /// A request without credentials gets 401, which is the normal first step of digest.
    AuthChallenge = "auth_challenge",
    /// 403: the user or password is wrong.
    AuthWrong = "auth_wrong",
    /// 404: the number called is none.
    BadNumber = "bad_number",
    /// 400, 415 or 488: the body of an INVITE is of no use.
    BadOffer = "bad_offer",
    /// 400, 403, 423, 439 or 500: a REGISTER has the right password, and something else is wrong.
    BadRegister = "bad_register",
    /// 403: its source has failed to log in too often.
    Banned = "banned",
    /// 503: an operator wants this POP to take no new calls.
    Cordoned = "cordoned",
    /// 503: this POP's share of a cap is used up.
    CapReached = "cap_reached",
    /// 403: the destination is closed to the tenant or trunk.
    DestinationClosed = "destination_closed",
    /// 403: a sudden change in the calls to this destination waits for an operator.
    DestinationHeld = "destination_held",
    /// 403: the `dial` claim of a browser's token does not cover the number.
    DialForbidden = "dial_forbidden",
    /// 503: a newer process registered as this POP.
    Fenced = "fenced",
    /// 503: another POP has this POP's addresses.
    Standby = "standby",
    /// Another POP laid claim to a half that is not its own.
    FalseClaim = "false_claim",
    /// A checkpoint of another POP cannot be read: its half is not guarded here.
    BadCheckpoint = "bad_capsule",
    /// A message between POPs is malformed or not expected.
    BadPeerMessage = "bad_peer_message",
    /// A checkpoint is longer than any half needs.
    CheckpointTooLong = "capsule_too_long",
    /// 403: it lacks the TLS, or the certificate, that its trunk or call requires.
    Insecure = "insecure",
    /// The response is 405 or 501.
    MethodNotAllowed = "method_not_allowed",
    /// 503: the number leads to an app, and the mesh has no application node.
    NoAppNode = "no_app_node",
    /// The response is 481.
    NoDialog = "no_dialog",
    /// 503: no media port is left.
    NoPort = "no_port",
    /// 404: it is a national number or short code, and nothing says of which country.
    NoRegion = "no_region",
    /// 404: there is no route.
    NoRoute = "no_route",
    /// 403: the trunk may call only our own numbers and phones.
    NoTransit = "no_transit",
    /// 403: trunks have its source address, but it meets the conditions of none.
    NoTrunkMatches = "no_trunk_matches",
    /// 403: it comes from an address we call, but which may not call us.
    NotACaller = "not_a_caller",
    /// 503: by this POP's view, the call of another POP or of a program may not use that trunk.
    NotAllowed = "not_allowed",
    /// 480: no device of the account is registered.
    NotRegistered = "not_registered",
    /// 503: we have as many calls as we take.
    Overload = "overload",
    /// A host with registered phones has had its responses for this second to requests without a password.
    ResponseLimit = "response_limit",
    /// 503: this POP was revoked or removed from the mesh.
    Revoked = "revoked",
    /// 422: the session timer is shorter than we take (RFC 4028 §6).
    SessionInterval = "session_interval",
    /// 503: calls come faster than this POP can set them up and carry them. It leaves no record.
    Shed = "shed",
    /// 503: we are shutting down.
    ShuttingDown = "shutting_down",
    /// 503: this POP is sick, and the trunk names one that is not.
    Sick = "sick",
    /// A checkpoint is older than the one that is here: that one stays.
    StaleCheckpoint = "stale_capsule",
    /// A setup, checkpoint or rejoining call comes from a POP with an outdated epoch.
    StaleEpoch = "stale_epoch",
    /// 401: a browser's token has expired.
    TokenExpired = "token_expired",
    /// 401: a token is not signed by a key of the browser trunk that it names.
    TokenForeign = "token_foreign",
    /// 401: a token is not valid yet, or for more than a day.
    TokenLifetime = "token_lifetime",
    /// 401: a token cannot be read.
    TokenMalformed = "token_malformed",
    /// 401: a token was revoked. The calls of its user end with this cause, too.
    TokenRevoked = "token_revoked",
    /// 401: the subject of a token is no user name.
    TokenSubject = "token_subject",
    /// 401: a token is not signed with ES256.
    TokenUnsigned = "token_unsigned",
    /// 403: the user in From or To is not the subject of the token.
    TokenUser = "token_user",
    /// 503: a browser trunk has all the users it may have.
    TooManyUsers = "too_many_users",
    /// 503: the trunk has all the calls it may have.
    TrunkFull = "trunk_full",
    /// 503: too many answered calls of the trunk got no ACK, so its address may be forged.
    Unacknowledged = "unacknowledged",
    /// It comes from an address of no trunk, and gets no answer.
    UnknownSource = "unknown_source",
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct PopCounters {
    /// Calls that came in at this POP, refused ones not included.
    pub calls_in: u64,
    /// Calls refused with a record.
    pub calls_refused: u64,
    /// Calls refused without a record, because there were too many of their kind.
    pub refusals_unrecorded: u64,
    /// Attempts to call out from this POP.
    pub calls_out: u64,
    /// Answered calls are counted where they came in.
    pub calls_answered: u64,
    /// Candidates given up for the next one.
    pub candidates_failed: u64,
    /// Attempts that were put off because their trunk is down.
    pub trunks_passed_over: u64,
    /// OPTIONS sent to trunks outside of calls.
    pub pings_sent: u64,
    /// Pings skipped because too many were in flight.
    pub pings_skipped: u64,
    /// Keys out of band (INFO) that could not be passed on.
    pub infos_dropped: u64,
    /// Media ports found in use by another program, and replaced.
    pub ports_taken: u64,
    /// Session timer refreshes and liveness probes.
    pub probes: u64,
    pub cdrs: u64,
    /// Provisional CDRs that were discarded because another POP bills the call.
    pub cdrs_discarded: u64,
    /// REGISTERs of phones that got 200.
    pub phone_registrations: u64,
    /// Bindings that this POP took over from another, or took back.
    pub phones_adopted: u64,
    /// SIP messages to or from a phone that could not be relayed between two POPs.
    pub phone_messages_lost: u64,
    /// Bans that began.
    pub bans: u64,
    /// Re-INVITEs refused for glare (491).
    pub glare: u64,
    /// A 2xx to a cancelled or already answered INVITE is acknowledged and ended at once.
    pub stray_answers: u64,
    /// Checkpoints sent to standbys.
    pub checkpoints_sent: u64,
    /// Refusals for overload that were of checkpoints, and not of calls.
    pub checkpoints_without_room: u64,
    /// Halves that had to be guarded outside the region in which their checkpoints should stay.
    pub halves_guarded_abroad: u64,
    /// Halves of lost or drained POPs taken over.
    pub halves_taken: u64,
    /// Halves taken over whose peers followed.
    pub halves_arrived: u64,
    /// Halves taken over whose peers accepted the re-INVITE, but sent no media.
    pub halves_without_media: u64,
    /// Halves of lost POPs that were passed to the next standby.
    pub halves_declined: u64,
    /// Times that the re-INVITEs to a trunk were slowed down for its 503s.
    pub takeover_slowdowns: u64,
    /// Halves of lost POPs that could not be saved.
    pub halves_lost: u64,
    /// The longest time from taking over to the peer's answer, in ms.
    pub takeover_ms_max: u64,
    /// Halves of ours that other POPs took because this one is drained, or did not reach their peers.
    pub halves_handed_over: u64,
    /// Halves that were to be handed over and could not be.
    pub halves_kept: u64,
    /// Calls whose halves lost the stream between them and found another.
    pub calls_rejoined: u64,
    /// Transfers that reached their targets, and those that did not.
    pub transfers_made: u64,
    pub transfers_failed: u64,
    /// 3xx responses that were followed or passed on.
    pub redirects: u64,
    /// MESSAGE and NOTIFY requests that were relayed.
    pub messages_relayed: u64,
    /// MESSAGE, SUBSCRIBE and NOTIFY requests that were refused although their trunks may send them.
    pub messages_refused: u64,
    /// Alarms of each kind, in the order of `AlarmKind::ALL`.
    pub fraud_alarms: [u64; crate::caps::AlarmKind::ALL.len()],
    refused: std::collections::BTreeMap<Refusal, u64>,
    answers_refused: [u64; NegotiationError::ALL.len()],
}

impl PopCounters {
    /// Returns how many were refused for `reason`.
    pub fn refused(&self, reason: Refusal) -> u64 {
        self.refused.get(&reason).copied().unwrap_or(0)
    }

    /// Returns how many answers to our offers were of no use for `reason`.
    pub fn answers_refused(&self, reason: NegotiationError) -> u64 {
        self.answers_refused.get(reason as usize).copied().unwrap_or(0)
    }

    pub(crate) fn refuse_answer(&mut self, reason: NegotiationError) {
        if let Some(counter) = self.answers_refused.get_mut(reason as usize) {
            *counter += 1;
        }
    }

    pub(crate) fn refuse(&mut self, reason: Refusal) {
        *self.refused.entry(reason).or_default() += 1;
    }
}
