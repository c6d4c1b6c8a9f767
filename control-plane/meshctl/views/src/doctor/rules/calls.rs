//! Rules about the symptoms of calls. Any trunk has a bad call now and then: a finding needs a pattern.

use std::ops::RangeInclusive;

use mesh_host::diagnosis::Finding;
use mesh_host::diagnosis::facts::{Case, SymptomFacts, TrunkFacts};
use proto::symptom::Symptom;

/// A symptom is a pattern if it affects one in this many calls.
const COMMON: u64 = 20;
/// A symptom counts as fixed once it has been absent for this multiple of its usual interval.
const FIXED_AFTER_INTERVALS: u64 = 5;
/// This many calls ending within `TOLERANCE_SECONDS` of the same duration indicate a timer.
const SAME_DURATION_MIN: usize = 3;
const TOLERANCE_SECONDS: u64 = 1;
const NAMED_MAX: usize = 3;

/// The calls of one trunk at one POP.
pub(super) struct Calls<'a> {
    pub(super) id: &'a str,
    pub(super) trunk: &'a TrunkFacts,
    pub(super) is_account: bool,
    /// Set when diagnosing one call, for which a single occurrence is enough.
    pub(super) only: Option<&'a str>,
}

impl Calls<'_> {
    pub(super) fn judge(&self, is_cordoned: bool) -> Vec<Finding> {
        let mut found = self.media();
        found.extend(self.setup(is_cordoned));
        found.extend(self.caller_id());
        found.extend(self.browsers());
        found.extend(self.timers());
        found.extend(self.app());
        found
    }

    /// Reports the failure of one call's app, for which its trunk is not to blame.
    fn app(&self) -> Option<Finding> {
        let call = self.only?;
        let fix = format!(
            "Check the app's web server and its TwiML. The application node's log has the error: \
             search it for {call}."
        );
        let sentence = "The call's app failed, so the caller got the fallback or an apology.";
        self.if_frequent(Symptom::AppFailed, 1, Finding::new("app_failed", sentence, &fix))
    }

    fn media(&self) -> Vec<Finding> {
        let id = self.id;
        let common = self.trunk.examined.div_ceil(COMMON);
        let mut found = Vec::new();
        let fix = "Check that the carrier can reach the address in our SDP, and that no firewall \
            drops its RTP.";
        let finding = Finding::new(
            "no_audio",
            "Calls are answered, but no media arrives from this trunk.",
            fix,
        );
        found.extend(self.if_frequent(Symptom::NoPackets, common, finding));

        let fix = format!(
            "Allow RTP between the carrier and this POP, then: meshctl trunks test {id} --to NUMBER --failover"
        );
        let sentence = "Calls were moved to this POP, but no media from this trunk followed.";
        let finding = Finding::new("moved_without_media", sentence, &fix);
        found.extend(self.if_frequent(Symptom::MovedWithoutMedia, 1, finding));

        let source = self.seen(Symptom::Stranger).and_then(|seen| seen.evidence.first());
        let source = source.map_or("", |(_, address)| address.as_str());
        let fix = if self.is_account {
            "A phone must send media from its SIP source address or the address in its SDP. Look \
             for a second interface, a VPN, or a NAT with several addresses."
                .to_owned()
        } else {
            format!(
                "If the carrier confirms the address: meshctl trunks set {id} sources+={source}"
            )
        };
        let sentence =
            "Media from this trunk is dropped because its source address is not allowed.";
        found.extend(self.if_frequent(
            Symptom::Stranger,
            common,
            Finding::new("media_from_elsewhere", sentence, &fix),
        ));

        let fix = "Make the peer use the keys from the latest SDP, including after a re-INVITE, \
            or disable SRTP on both sides.";
        let finding =
            Finding::new("srtp_wrong_key", "SRTP from this trunk cannot be decrypted.", fix);
        found.extend(self.if_frequent(Symptom::WrongKey, 1, finding));

        let fix = format!(
            "Make the peer send the negotiated codec, or offer only one: meshctl trunks set {id} \
             codecs=PCMA"
        );
        let finding =
            Finding::new("media_mismatch", "The peer sends a codec that was not negotiated.", &fix);
        found.extend(self.if_frequent(Symptom::UnknownCodec, common, finding));

        let fix = format!(
            "Make the peer list telephone-event in its SDP and use that payload type, or use SIP \
             INFO: meshctl trunks set {id} media.dtmf=info. If the peer knows only tones, set \
             media.dtmf=auto media.inband_dtmf=true"
        );
        let finding = Finding::new("dtmf_lost", "DTMF digits are dropped.", &fix);
        found.extend(self.if_frequent(Symptom::KeysLost, 1, finding));
        found
    }

    fn browsers(&self) -> Vec<Finding> {
        let common = self.trunk.examined.div_ceil(COMMON);
        let ice = Finding::new(
            "ice_failed",
            "Browsers answer calls, but none of their UDP packets reaches this POP.",
            "Check that the address in our SDP is public ([media] advertise) and that its ports are \
            open. Where the browser's network blocks UDP, give the page a TURN server.",
        );
        let dtls = Finding::new(
            "dtls_failed",
            "Browsers reach this POP, but their DTLS handshake fails.",
            "Look for a firewall that blocks DTLS, or give the page a TURN server with TLS.",
        );
        let fingerprint = Finding::new(
            "wrong_fingerprint",
            "A browser's DTLS certificate is not the one that its SDP names.",
            "Look for a page or proxy that changes a=fingerprint, or a device that intercepts DTLS.",
        );
        let found = [
            self.if_frequent(Symptom::IceFailed, common, ice),
            self.if_frequent(Symptom::DtlsFailed, common, dtls),
            self.if_frequent(Symptom::WrongFingerprint, 1, fingerprint),
        ];
        found.into_iter().flatten().collect()
    }

    /// Forwarded calls are few among a trunk's, so their share does not count.
    fn caller_id(&self) -> Option<Finding> {
        let fix = format!(
            "meshctl trunks set {} identity.own_caller_only=true. If that is set, have the carrier \
             allow each of your numbers as a caller ID.",
            self.id
        );
        let sentence = "The trunk refuses calls with 403, probably because it accepts only your own \
            numbers as the caller ID.";
        let finding = Finding::new("caller_id_refused", sentence, &fix);
        self.if_frequent(Symptom::CallerIdRefused, 2, finding)
    }

    fn setup(&self, is_cordoned: bool) -> Vec<Finding> {
        let id = self.id;
        let common = self.trunk.examined.div_ceil(COMMON);
        let mut found = Vec::new();
        let fix = format!(
            "Match the peer's settings: meshctl trunks set {id} codecs=… media_encryption=…"
        );
        let sentence = "Calls fail with 488: the two sides have no common codec, or their SRTP \
            settings differ.";
        found.extend(self.if_frequent(
            Symptom::NotAcceptable,
            common,
            Finding::new("media_mismatch", sentence, &fix),
        ));

        // A trunk that is down loses small requests, too.
        let first = self.seen(Symptom::LargeUnanswered).and_then(|seen| seen.cases.last());
        let last_response = self.trunk.reflection.as_ref().map(|echo| echo.seconds_ago);
        if first
            .zip(last_response)
            .is_some_and(|(first, last_response)| last_response <= first.seconds_ago)
            && self.count(Symptom::SmallUnanswered) <= self.count(Symptom::LargeUnanswered) / COMMON
        {
            let fix = format!(
                "meshctl trunks set {id} transport=tcp, or configure fewer codecs and headers."
            );
            let sentence =
                "INVITEs above 1,300 bytes are lost over UDP, while smaller requests are answered.";
            found.extend(self.if_frequent(
                Symptom::LargeUnanswered,
                2,
                Finding::new("large_invite_lost", sentence, &fix),
            ));
        }
        if is_cordoned || self.only.is_some() {
            let fix = "Ask the carrier to use the mesh's DNS name or to honor 503 responses to \
                OPTIONS, or run meshctl pops uncordon.";
            let finding = Finding::new(
                "calls_to_closed_pop",
                "The trunk keeps sending calls to a POP that does not accept them.",
                fix,
            );
            found.extend(self.if_frequent(Symptom::TurnedAway, 3, finding));
        }
        found
    }

    fn timers(&self) -> Vec<Finding> {
        let id = self.id;
        let mut found = Vec::new();
        let fix =
            "Check that the peer can reach our Contact address; behind NAT, set [sip] advertise.";
        let finding = Finding::new(
            "ack_missing",
            "Calls end after 32 s because the peer's ACK does not arrive.",
            fix,
        );
        found.extend(self.if_frequent(
            Symptom::AckMissing,
            self.trunk.examined.div_ceil(COMMON),
            finding,
        ));

        let fix = format!(
            "The peer's Contact address may be unreachable: meshctl trunks set {id} sip.nat=always"
        );
        let finding = Finding::new(
            "ack_missing",
            "The peer hangs up after 32 s, probably because our ACK does not arrive.",
            &fix,
        );
        found.extend(self.if_same_duration(Symptom::Lasted, 31..=33, finding));

        let fix = format!(
            "A firewall may be expiring idle connections: meshctl trunks set {id} \
             sip.keep_alive_seconds=25. Otherwise, check the peer's session timers."
        );
        let finding =
            Finding::new("session_timeout", "Long calls are dropped when a timer expires.", &fix);
        found.extend(self.if_frequent(
            Symptom::SessionExpired,
            self.count(Symptom::LastedLong).div_ceil(COMMON),
            finding.clone(),
        ));
        found.extend(self.if_same_duration(Symptom::LastedLong, 240..=u64::MAX, finding));

        let fix =
            "Raise the peer's RTP timeout for held calls, or have the holding side play music.";
        let finding =
            Finding::new("cut_on_hold", "The peer hangs up calls after a fixed time on hold.", fix);
        found.extend(self.if_same_duration(Symptom::Held, 10..=u64::MAX, finding));
        found
    }

    fn seen(&self, symptom: Symptom) -> Option<&SymptomFacts> {
        self.trunk.symptoms.get(symptom.name())
    }

    fn count(&self, symptom: Symptom) -> u64 {
        self.seen(symptom).map_or(0, |seen| seen.count)
    }

    /// Returns the finding if the symptom occurred often enough and is not fixed.
    fn if_frequent(&self, symptom: Symptom, least: u64, finding: Finding) -> Option<Finding> {
        let seen = self.seen(symptom)?;
        let examined = self.trunk.examined;
        let gap = examined.saturating_sub(seen.calls_since).checked_div(seen.count)?.max(1);
        if self.only.is_none()
            && (seen.count < least || seen.calls_since / FIXED_AFTER_INTERVALS >= gap)
        {
            return None;
        }
        let evidence =
            seen.evidence.iter().map(|(label, value)| format!("{label}: {value}")).collect();
        let finding = Finding { evidence, ..finding }.hurting(seen.count);
        let share = format!("seen in {} of {} calls", seen.count, examined.max(seen.count));
        Some(with_cases(finding.because(share), &seen.cases.iter().collect::<Vec<_>>()))
    }

    /// Returns the finding if the peer hangs up most calls at the same duration, which people do not do.
    fn if_same_duration(
        &self,
        symptom: Symptom,
        ages: RangeInclusive<u64>,
        finding: Finding,
    ) -> Option<Finding> {
        let seen = self.seen(symptom)?;
        let at = |age: u64| -> Vec<&Case> {
            let is_cut = |case: &&Case| {
                case.hung_up && case.lasted_seconds.abs_diff(age) <= TOLERANCE_SECONDS
            };
            seen.cases.iter().filter(is_cut).collect()
        };
        let ages =
            seen.cases.iter().map(|case| case.lasted_seconds).filter(|age| ages.contains(age));
        let (age, cut) = ages.map(|age| (age, at(age))).max_by_key(|(_, cut)| cut.len())?;
        let longer = seen
            .cases
            .iter()
            .filter(|case| case.lasted_seconds > age.saturating_add(TOLERANCE_SECONDS))
            .count();
        let is_relevant = self.only.is_none_or(|id| cut.iter().any(|case| case.call == id));
        if cut.len() < SAME_DURATION_MIN || cut.len() <= longer || !is_relevant {
            return None;
        }
        // The cases are a sample of all that were counted.
        let affected = seen.count.saturating_mul(cut.len() as u64) / seen.cases.len() as u64;
        let evidence =
            format!("it sent BYE after {age} s in {} calls; {longer} lasted longer", cut.len());
        Some(with_cases(finding.because(evidence).hurting(affected), &cut))
    }
}

fn with_cases(finding: Finding, cases: &[&Case]) -> Finding {
    let calls = cases.iter().take(NAMED_MAX).map(|case| case.call.clone()).collect();
    Finding { calls, ..finding }.last_seen(cases.first().map_or(0, |case| case.seconds_ago))
}
