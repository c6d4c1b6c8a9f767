//! Checks a call's prompts, webhook requests and recording against the caller's script. Pure.

use std::time::Duration;

use proto::recording::Merged;

use super::program::{GREETING, Script, THANKS};
use crate::drill::recordings;
use crate::drill::verdict::{Defect, Row, Run, no_flaws};
use crate::lab::web::Request;

const PROMPT: &str = "callers who heard a wrong prompt, or missed one";
const KEYS: &str = "callers whose keys did not arrive as pressed";
const STEPS: &str = "calls in which a step was done twice";
const RECORDING: &str = "recordings neither whole nor with a marked gap";

pub(in crate::drill) fn rows(runs: &[Run]) -> [Row; 4] {
    [PROMPT, KEYS, STEPS, RECORDING].map(|row| no_flaws(runs, row))
}

/// All that is known of one call.
pub(super) struct Evidence<'a> {
    pub(super) script: Script,
    pub(super) prompts: Vec<usize>,
    pub(super) requests: &'a [Request],
    pub(super) recordings: Vec<Merged>,
    pub(super) talked: Duration,
    /// How long the caller heard nothing, if the POP was lost.
    pub(super) outage: Option<Duration>,
}

impl Evidence<'_> {
    pub(super) fn find_flaws(&self) -> Vec<Defect> {
        let Self { script, prompts, requests, .. } = self;
        let requested: Vec<_> =
            requests.iter().map(|one| format!("{} {}", one.path, one.field("Digits"))).collect();
        let has_code = requested.contains(&format!("/code {}", script.code().concat()));
        let is_repeated =
            |one: &Request| requests.iter().filter(|other| other.path == one.path).count() > 1;
        let checks = [
            (
                PROMPT,
                (*prompts != [GREETING, script.choice(), THANKS])
                    .then(|| format!("heard the prompts {prompts:?}")),
            ),
            (
                KEYS,
                (!has_code).then(|| {
                    format!("typed {:?}, but the program got {requested:?}", script.code())
                }),
            ),
            (
                STEPS,
                requests.iter().any(is_repeated).then(|| format!("the program got {requested:?}")),
            ),
            (
                RECORDING,
                recordings::check(&self.recordings, self.talked..=self.talked, self.outage).err(),
            ),
        ];
        let from = script.calling_number();
        checks
            .into_iter()
            .filter_map(|(row, words)| Some(Defect { row, words: format!("{from}: {}", words?) }))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use proto::recording::{Cause, Encoding, Format, Gap};

    use super::*;

    /// The rows that a call of 10 s fails, which lost its POP for 2 s, after `change`.
    fn failed(requested: &[(&str, &str)], change: fn(&mut Evidence<'_>)) -> Vec<&'static str> {
        let mut samples = vec![1_000; 160_000];
        samples[64_000..96_000].fill(0);
        let gaps = vec![Gap { from_ms: 4_000, to_ms: 6_000, channel: 0, cause: Cause::Unheard }];
        let format = Format { encoding: Encoding::Narrow, channels: 2 };
        let requests = requested.iter().map(|&(path, keys)| Request {
            path: path.into(),
            key: String::new(),
            body: format!("Digits={keys}").into(),
        });
        let mut evidence = Evidence {
            script: Script(3),
            prompts: vec![GREETING, 1, THANKS],
            requests: &requests.collect::<Vec<_>>(),
            recordings: vec![Merged { format, samples, length_ms: 10_000, gaps, has_end: true }],
            talked: Duration::from_secs(10),
            outage: Some(Duration::from_secs(2)),
        };
        change(&mut evidence);
        evidence.find_flaws().iter().map(|flaw| flaw.row).collect()
    }

    #[test]
    fn each_way_to_fail_a_caller_is_found() {
        let right = [("/start", ""), ("/choice", "1"), ("/code", "1237")];
        assert!(failed(&right, |_| ()).is_empty());
        assert_eq!(failed(&[right[0], right[1], ("/code", "1212")], |_| ()), [KEYS]);
        assert_eq!(failed(&[right[0], right[1], right[1], right[2]], |_| ()), [STEPS]);
        assert_eq!(failed(&right, |call| call.prompts.insert(2, GREETING)), [PROMPT]);
        assert_eq!(failed(&right, |call| call.recordings[0].gaps.clear()), [RECORDING]);
        assert_eq!(failed(&right, |call| call.recordings[0].length_ms = 8_000), [RECORDING]);
        assert_eq!(failed(&right, |call| call.outage = None), [RECORDING]);
    }
}
