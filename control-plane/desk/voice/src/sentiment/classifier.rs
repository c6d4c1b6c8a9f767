//! Kernel ridge regression from the model-written examples to a sentence's sentiment. It has no I/O.
//!
//! Two sentences are similar by their vectors and by their spelling, which makes up for a model's gaps in slang.
//! The constants are measured in docs/internals/benchmarks-desk.md, so measure again after changing one or an example.

use std::collections::{BTreeMap, BTreeSet};

use desk_core::linear::{dot, solve};
use desk_platform::engines::embeddings::Vector;
use desk_platform::words::{split, words};
use desk_records::conversations::Sentiment;

const EXAMPLES: [(Sentiment, &str); 3] = [
    (Sentiment::Negative, include_str!("examples/negative.txt")),
    (Sentiment::Neutral, include_str!("examples/neutral.txt")),
    (Sentiment::Positive, include_str!("examples/positive.txt")),
];
/// How fast the similarity of two vectors falls, over the mean distance between the examples.
const DECAY: f32 = 1.6;
const SPELLING_WEIGHT: f32 = 0.5;
const GRAM_CHARS: usize = 4;
const RIDGE: f32 = 1.0;
/// The score from which a text is negative, or else positive.
const THRESHOLD: f32 = 0.48;
/// The least that a sentence counts, before it is squared.
const INTENSITY_MIN: f32 = 0.05;
/// The built-in model reads 128 tokens.
const SENTENCE_BYTES_MAX: usize = 400;
/// Of a longer text, half as many at its start and at its end are read.
const SENTENCES_MAX: usize = 16;

/// Returns them in lower case, like [`sentences`].
pub(super) fn examples() -> Vec<(Sentiment, String)> {
    let all = EXAMPLES.iter().flat_map(|(label, file)| {
        file.lines().filter(|line| !line.starts_with('#')).map(|line| (*label, line.to_lowercase()))
    });
    all.collect()
}

/// Returns them in lower case, because a model knows few words in capitals. A single line break ends none, since
/// e-mail is wrapped.
pub(super) fn sentences(text: &str) -> Vec<String> {
    let lines = Vec::from_iter(text.lines().map(str::trim));
    let mut text = lines.join("\n").to_lowercase().replace("\n\n", "\r").replace('\n', " ");
    for end in [". ", "! ", "? ", "؟ ", "। ", "。", "！", "？"] {
        text = text.replace(end, &format!("{end}\r"));
    }
    let parts = text.split('\r').flat_map(|sentence| split(sentence, SENTENCE_BYTES_MAX));
    let mut all = Vec::from_iter(parts.filter(|part| part.contains(char::is_alphabetic)));
    if all.len() > SENTENCES_MAX {
        all.drain(SENTENCES_MAX / 2..all.len() - SENTENCES_MAX / 2);
    }
    all.into_iter().map(str::to_owned).collect()
}

/// Returns the runs of a few characters within its words.
fn grams(text: &str) -> BTreeSet<String> {
    let mut grams = BTreeSet::new();
    for word in words(text, false) {
        let letters = Vec::from_iter(format!(" {word} ").chars());
        grams.extend(letters.windows(GRAM_CHARS.min(letters.len())).map(String::from_iter));
    }
    grams
}

/// The examples' grams, weighted by their inverse document frequency.
struct Spelling {
    examples_by_gram: BTreeMap<String, Vec<usize>>,
    lengths: Vec<f32>,
}

impl Spelling {
    fn new(texts: &[&str]) -> Self {
        let all = Vec::from_iter(texts.iter().map(|text| grams(text)));
        let mut spelling =
            Self { examples_by_gram: BTreeMap::new(), lengths: vec![0.0; all.len()] };
        for (index, grams) in all.iter().enumerate() {
            for gram in grams {
                spelling.examples_by_gram.entry(gram.clone()).or_default().push(index);
            }
        }
        spelling.lengths = all.iter().map(|grams| spelling.length(grams)).collect();
        spelling
    }

    fn squared_weight(&self, gram: &str) -> f32 {
        let count = self.examples_by_gram.get(gram).map_or(0, Vec::len);
        (self.lengths.len() as f32 / (count + 1) as f32).ln().powi(2)
    }

    fn length(&self, grams: &BTreeSet<String>) -> f32 {
        grams.iter().map(|gram| self.squared_weight(gram)).sum::<f32>().sqrt().max(1.0)
    }

    /// Returns the cosine with each example.
    fn compare(&self, text: &str) -> Vec<f32> {
        let grams = grams(text);
        let mut sums = vec![0.0; self.lengths.len()];
        for gram in &grams {
            let weight = self.squared_weight(gram);
            for index in self.examples_by_gram.get(gram).into_iter().flatten() {
                if let Some(sum) = sums.get_mut(*index) {
                    *sum += weight;
                }
            }
        }
        let length = self.length(&grams);
        sums.iter().zip(&self.lengths).map(|(sum, other)| sum / length / other).collect()
    }
}

struct Kernel {
    vectors: Vec<Vector>,
    /// Models differ in how far apart they put unrelated texts.
    mean_distance: f32,
    spelling: Spelling,
}

impl Kernel {
    /// Returns the similarity with each example, or `None` for a vector of another model.
    fn compare(&self, text: &str, vector: &Vector) -> Option<Vec<f32>> {
        let each = self.vectors.iter().zip(self.spelling.compare(text)).map(|(other, spelling)| {
            let distance = (1.0 - vector.cosine(other)?) / self.mean_distance;
            Some((-DECAY * distance).exp() + SPELLING_WEIGHT * spelling)
        });
        each.collect()
    }
}

/// The regression for one sentiment, whose examples have the score 1 and all others 0.
struct Regression {
    mean: f32,
    weights: Vec<f32>,
}

impl Regression {
    fn fit(matrix: &[Vec<f32>], is_member: &[bool]) -> Self {
        let mean = is_member.iter().filter(|it| **it).count() as f32 / is_member.len() as f32;
        let targets = Vec::from_iter(is_member.iter().map(|it| f32::from(*it) - mean));
        Self { mean, weights: solve(matrix, &targets) }
    }

    fn score(&self, similarities: &[f32]) -> f32 {
        self.mean + dot(&self.weights, similarities)
    }
}

pub(super) struct Classifier {
    kernel: Kernel,
    negative: Regression,
    positive: Regression,
}

impl Classifier {
    /// Takes the vectors of [`examples`]. Returns `None` unless they are all of one model.
    pub(super) fn fit(vectors: Vec<Vector>) -> Option<Self> {
        let examples = examples();
        let texts = Vec::from_iter(examples.iter().map(|(_, text)| text.as_str()));
        let cosines =
            vectors.iter().flat_map(|left| vectors.iter().map(|right| left.cosine(right)));
        let mean_cosine = cosines.sum::<Option<f32>>()? / vectors.len().pow(2) as f32;
        let mean_distance = (1.0 - mean_cosine).max(0.01);
        let kernel = Kernel { vectors, mean_distance, spelling: Spelling::new(&texts) };
        let mut matrix = Vec::new();
        for (index, text) in texts.iter().enumerate() {
            let mut row = kernel.compare(text, kernel.vectors.get(index)?)?;
            *row.get_mut(index)? += RIDGE;
            matrix.push(row);
        }
        let [negative, positive] = [Sentiment::Negative, Sentiment::Positive].map(|wanted| {
            let is_member = Vec::from_iter(examples.iter().map(|(label, _)| *label == wanted));
            Regression::fit(&matrix, &is_member)
        });
        Some(Self { kernel, negative, positive })
    }

    /// Returns `None` for vectors of another model. Neutral sentences count little, so that the facts and greetings of
    /// an e-mail do not outweigh its one angry sentence.
    pub(super) fn classify(&self, sentences: &[&str], vectors: &[Vector]) -> Option<Sentiment> {
        let mut weights = Vec::new();
        let mut negative = Vec::new();
        let mut positive = Vec::new();
        for (sentence, vector) in sentences.iter().zip(vectors) {
            let similarities = self.kernel.compare(sentence, vector)?;
            let against = self.negative.score(&similarities);
            let in_favour = self.positive.score(&similarities);
            weights.push((against + in_favour).clamp(INTENSITY_MIN, 1.0).powi(2));
            negative.push(against);
            positive.push(in_favour);
        }
        let least = THRESHOLD * weights.iter().sum::<f32>();
        Some(if dot(&weights, &negative) > least {
            Sentiment::Negative
        } else if dot(&weights, &positive) > least {
            Sentiment::Positive
        } else {
            Sentiment::Neutral
        })
    }
}
