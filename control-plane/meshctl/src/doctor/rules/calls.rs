//! Rules about the symptoms of calls. Any trunk has a bad call now and then: a finding needs a pattern.

use std::ops::RangeInclusive;

use mesh_host::diagnosis::Finding;
use mesh_host::diagnosis::facts::{Case, Seen, TrunkFacts};
use proto::symptom::Symptom;

/// One call in so many makes a pattern.
const COMMON: u64 = 20;
/// A symptom counts as fixed once it has been absent for this multiple of its usual interval.
const FIXED_AFTER_INTERVALS: u64 = 5;
/// This many calls ending within `ALIKE_SECONDS` of the same duration indicate a timer.
const ALIKE_MIN: usize = 3;
const ALIKE_SECONDS: u64 = 1;
const NAMED_MAX: usize = 3;

/// The calls of one trunk at one POP.
pub(super) struct Calls<'a> {
    pub(super) id: &'a str,
    pub(super) trunk: &'a TrunkFacts,
    pub(super) is_account: bool,
    /// Only this call is asked about, so a single case is enough.
    pub(super) only: Option<&'a str>,
}

impl Calls<'_> {
    pub(super) fn judge(&self, is_cordoned: bool) -> Vec<Finding> {
        let mut found = self.media();
        found.extend(self.setup(is_cordoned));
        found.extend(self.timers());
        found
    }

    fn media(&self) -> Vec<Finding> {
        let id = self.id;
        let common = self.trunk.examined.div_ceil(COMMON);
        let mut found = Vec::new();
        let fix = "See that the carrier can reach the address in our SDP, and that no firewall drops its media.";
        let finding =
            Finding::new("no_audio", "Its calls are answered, but no media comes from it.", fix);
        found.extend(self.often(Symptom::NoPackets, common, finding));

        let source = self.seen(Symptom::Stranger).and_then(|seen| seen.evidence.first());
        let source = source.map_or("", |(_, address)| address.as_str());
        let fix = if self.is_account {
            "A phone must send media from the address of its SIP or its SDP. Look for a second \
             interface, a VPN, or a NAT with several addresses."
                .to_owned()
        } else {
            format!(
                "If the carrier confirms the address: meshctl trunks set {id} sources+={source}"
            )
        };
        let sentence = "Its media comes from an address that may not send, and is dropped.";
        found.extend(self.often(
            Symptom::Stranger,
            common,
            Finding::new("media_from_elsewhere", sentence, &fix),
        ));

        let fix = "Have the peer use the keys of the latest SDP, also after a re-INVITE; or switch SRTP off on both sides.";
        let finding = Finding::new("srtp_wrong_key", "Its media cannot be decrypted.", fix);
        found.extend(self.often(Symptom::WrongKey, 1, finding));

        let fix = format!(
            "Have the peer send what it agreed to, or offer one codec only: meshctl trunks set {id} codecs=PCMA"
        );
        let finding =
            Finding::new("media_mismatch", "It sends a codec that was not agreed on.", &fix);
        found.extend(self.often(Symptom::UnknownCodec, common, finding));

        let fix = format!(
            "Have the peer name telephone-event in its SDP and send that type; or let it use INFO: \
             meshctl trunks set {id} media.dtmf=info"
        );
        let finding = Finding::new("dtmf_lost", "Keys that people press are dropped.", &fix);
        found.extend(self.often(Symptom::KeysLost, 1, finding));
        found
    }

    fn setup(&self, is_cordoned: bool) -> Vec<Finding> {
        let id = self.id;
        let common = self.trunk.examined.div_ceil(COMMON);
        let mut found = Vec::new();
        let fix =
            format!("Make both sides agree: meshctl trunks set {id} codecs=… media_encryption=…");
        let sentence = "Calls fail with 488: the two sides share no codec, or differ on SRTP.";
        found.extend(self.often(
            Symptom::NotAcceptable,
            common,
            Finding::new("media_mismatch", sentence, &fix),
        ));

        // A trunk that is down loses small requests, too.
        let first = self.seen(Symptom::LargeUnanswered).and_then(|seen| seen.cases.last());
        let heard = self.trunk.reflection.as_ref().map(|echo| echo.seconds_ago);
        if first.zip(heard).is_some_and(|(first, heard)| heard <= first.seconds_ago)
            && self.count(Symptom::SmallUnanswered) <= self.count(Symptom::LargeUnanswered) / COMMON
        {
            let fix = format!(
                "meshctl trunks set {id} transport=tcp, or give it fewer codecs and headers."
            );
            let sentence =
                "INVITEs above 1,300 bytes are lost over UDP, while smaller requests are answered.";
            found.extend(self.often(
                Symptom::LargeUnanswered,
                2,
                Finding::new("large_invite_lost", sentence, &fix),
            ));
        }
        if is_cordoned || self.only.is_some() {
            let fix = "Have the carrier call the mesh's DNS name or heed 503 to OPTIONS; or meshctl pops uncordon.";
            let finding = Finding::new(
                "calls_to_closed_pop",
                "It keeps calling a POP that takes no calls.",
                fix,
            );
            found.extend(self.often(Symptom::TurnedAway, 3, finding));
        }
        found
    }

    fn timers(&self) -> Vec<Finding> {
        let id = self.id;
        let mut found = Vec::new();
        let fix = "See that the peer can reach our Contact; behind NAT, set [sip] advertise.";
        let finding = Finding::new(
            "ack_missing",
            "Calls end after 32 s, because its ACK does not arrive.",
            fix,
        );
        found.extend(self.often(
            Symptom::AckMissing,
            self.trunk.examined.div_ceil(COMMON),
            finding,
        ));

        let fix =
            format!("Its Contact may be out of reach: meshctl trunks set {id} sip.nat=always");
        let finding = Finding::new(
            "ack_missing",
            "It hangs up after 32 s, as if our ACK did not arrive.",
            &fix,
        );
        found.extend(self.alike(Symptom::Lasted, 31..=33, finding));

        let fix = format!(
            "A firewall may forget the call: meshctl trunks set {id} sip.keep_alive_seconds=25. \
             Else have the peer mend its session timers."
        );
        let finding =
            Finding::new("session_timeout", "Long calls end when a timer runs out.", &fix);
        found.extend(self.often(
            Symptom::SessionExpired,
            self.count(Symptom::LastedLong).div_ceil(COMMON),
            finding.clone(),
        ));
        found.extend(self.alike(Symptom::LastedLong, 240..=u64::MAX, finding));

        let fix =
            "Raise the peer's RTP timeout on hold, or have whoever holds the call play music.";
        let finding = Finding::new(
            "cut_on_hold",
            "It hangs up on calls that are on hold for a certain time.",
            fix,
        );
        found.extend(self.alike(Symptom::Held, 10..=u64::MAX, finding));
        found
    }

    fn seen(&self, symptom: Symptom) -> Option<&Seen> {
        self.trunk.symptoms.get(symptom.name())
    }

    fn count(&self, symptom: Symptom) -> u64 {
        self.seen(symptom).map_or(0, |seen| seen.count)
    }

    /// Returns the finding if the symptom occurred often enough and is not fixed.
    fn often(&self, symptom: Symptom, least: u64, finding: Finding) -> Option<Finding> {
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
    fn alike(
        &self,
        symptom: Symptom,
        ages: RangeInclusive<u64>,
        finding: Finding,
    ) -> Option<Finding> {
        let seen = self.seen(symptom)?;
        let at = |age: u64| -> Vec<&Case> {
            let is_cut =
                |case: &&Case| case.hung_up && case.lasted_seconds.abs_diff(age) <= ALIKE_SECONDS;
            seen.cases.iter().filter(is_cut).collect()
        };
        let ages =
            seen.cases.iter().map(|case| case.lasted_seconds).filter(|age| ages.contains(age));
        let (age, cut) = ages.map(|age| (age, at(age))).max_by_key(|(_, cut)| cut.len())?;
        let longer = seen
            .cases
            .iter()
            .filter(|case| case.lasted_seconds > age.saturating_add(ALIKE_SECONDS))
            .count();
        let is_meant = self.only.is_none_or(|id| cut.iter().any(|case| case.call == id));
        if cut.len() < ALIKE_MIN || cut.len() <= longer || !is_meant {
            return None;
        }
        // The cases are a sample of all that were counted.
        let hurt = seen.count.saturating_mul(cut.len() as u64) / seen.cases.len() as u64;
        let evidence =
            format!("it sent BYE after {age} s in {} calls; {longer} lasted longer", cut.len());
        Some(with_cases(finding.because(evidence).hurting(hurt), &cut))
    }
}

fn with_cases(finding: Finding, cases: &[&Case]) -> Finding {
    let calls = cases.iter().take(NAMED_MAX).map(|case| case.call.clone()).collect();
    Finding { calls, ..finding }.last_seen(cases.first().map_or(0, |case| case.seconds_ago))
}
