//! SentencePiece's unigram model (Kudo, 2018), as XLM-R configures it.

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

use super::character_map::CharacterMap;
use super::{Piece, Pieces};

const WORD_START: char = '▁';
/// How much less likely than the rarest piece an unknown character is.
const UNKNOWN_PENALTY: f32 = 10.0;

pub(super) struct Unigram {
    map: CharacterMap,
    pub(super) unknown: u32,
    unknown_log_probability: f32,
    piece_bytes_max: usize,
}

/// The last piece of the likeliest way to split a prefix of a word.
#[derive(Clone, Copy)]
struct Step {
    start: usize,
    id: u32,
    log_probability: f64,
}

impl Unigram {
    pub(super) fn new(normalizer: &Value, pieces: &Pieces, unknown: u32) -> Result<Self> {
        let steps = normalizer.get("normalizers").and_then(Value::as_array);
        let mut steps = steps.into_iter().flatten().chain([normalizer]);
        // `Replace` and `Strip` only tidy white space.
        let known = ["Sequence", "Precompiled", "Replace", "Strip"];
        for kind in steps.clone().filter_map(|step| step.get("type")?.as_str()) {
            ensure!(known.contains(&kind), "normalizer.type must be Precompiled, and not {kind}");
        }
        let map = steps.find_map(|step| step.get("precompiled_charsmap")?.as_str());
        let rarest = pieces.values().map(|piece| piece.log_probability).fold(0.0, f32::min);
        Ok(Self {
            map: CharacterMap::parse(map.context("normalizer.type must be Precompiled")?)?,
            unknown,
            unknown_log_probability: rarest - UNKNOWN_PENALTY,
            piece_bytes_max: pieces.keys().map(|text| text.len()).fold(4, usize::max),
        })
    }

    pub(super) fn encode(&self, text: &str, pieces: &Pieces, ids: &mut Vec<u32>) {
        for word in self.map.apply(text).split_whitespace() {
            let word = word.strip_prefix(WORD_START).unwrap_or(word);
            ids.extend(self.split(&format!("{WORD_START}{word}"), pieces));
        }
    }

    /// Finds the likeliest pieces with the Viterbi algorithm.
    fn split(&self, word: &str, pieces: &Pieces) -> Vec<u32> {
        let unknown = Piece { id: self.unknown, log_probability: self.unknown_log_probability };
        let mut best: Vec<Option<Step>> = vec![None; word.len() + 1];
        for (start, first) in word.char_indices() {
            let before = best.get(start).copied().flatten().map_or(0.0, |it| it.log_probability);
            let candidates = best.iter_mut().enumerate().skip(start + 1);
            for (end, step) in candidates.take(self.piece_bytes_max) {
                let Some(text) = word.get(start..end) else { continue };
                let fallback = (text.len() == first.len_utf8()).then_some(&unknown);
                let Some(piece) = pieces.get(text).or(fallback) else { continue };
                let log_probability = before + f64::from(piece.log_probability);
                if step.is_none_or(|step| log_probability > step.log_probability) {
                    *step = Some(Step { start, id: piece.id, log_probability });
                }
            }
        }
        let at = |end: usize| best.get(end).copied().flatten();
        let steps = std::iter::successors(at(word.len()), |step| at(step.start));
        let mut ids = Vec::from_iter(steps.map(|step| step.id));
        ids.reverse();
        ids.dedup_by(|left, right| left == right && *left == self.unknown);
        ids
    }
}
