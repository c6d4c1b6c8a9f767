//! A model's files, and whether it is one that this crate can run.

use std::fmt;
use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

use anyhow::{Context as _, Result, bail, ensure};
use serde::Deserialize;
use serde_json::Value;
use sha2::{Digest as _, Sha256};

pub const CONFIG: &str = "config.json";
pub const TOKENIZER: &str = "tokenizer.json";
pub const WEIGHTS: &str = "model.safetensors";

const JSON_BYTES_MAX: u64 = 64 << 20;
/// Enough to touch every matrix of a small model, and training changes all of a matrix.
const SAMPLES: u64 = 1_024;
const SAMPLE_BYTES: u64 = 256;

/// An open file, which stays the same when another takes its name.
pub(crate) struct Source {
    path: PathBuf,
    file: File,
    pub(crate) length: u64,
    modified: SystemTime,
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.path.display().fmt(f)
    }
}

impl Source {
    fn open(path: PathBuf) -> Result<Self> {
        let name = path.display();
        ensure!(path.is_file() || path.try_exists().is_err(), "{name} is missing");
        let file = File::open(&path).with_context(|| format!("{name} cannot be read"))?;
        let found = file.metadata()?;
        Ok(Self { length: found.len(), modified: found.modified()?, file, path })
    }

    pub(crate) fn read(&self, offset: u64, length: u64) -> Result<Vec<u8>> {
        ensure!(offset.saturating_add(length) <= self.length, "{self} is truncated");
        let mut bytes = vec![0; length.try_into()?];
        let read = self.file.read_exact_at(&mut bytes, offset);
        read.with_context(|| format!("{self} cannot be read"))?;
        Ok(bytes)
    }

    pub(crate) fn read_all(&self) -> Result<Vec<u8>> {
        ensure!(self.length <= JSON_BYTES_MAX, "{self} is larger than 64 MiB");
        self.read(0, self.length)
    }

    fn read_json(&self) -> Result<Value> {
        serde_json::from_slice(&self.read_all()?).with_context(|| format!("{self} is damaged"))
    }

    pub(crate) fn check_unchanged(&self) -> Result<()> {
        let found = self.file.metadata()?;
        let is_same = found.len() == self.length && found.modified()? == self.modified;
        ensure!(is_same, "{self} was overwritten while in use");
        Ok(())
    }

    fn add_samples(&self, hash: &mut Sha256) -> Result<()> {
        hash.update(self.length.to_le_bytes());
        let step = (self.length / SAMPLES).max(SAMPLE_BYTES);
        for offset in (0..self.length).step_by(step.try_into()?) {
            hash.update(self.read(offset, SAMPLE_BYTES.min(self.length - offset))?);
        }
        Ok(())
    }
}

#[derive(Deserialize)]
pub(crate) struct Config {
    pub(crate) vocab_size: usize,
    pub(crate) hidden_size: usize,
    pub(crate) intermediate_size: usize,
    pub(crate) num_hidden_layers: usize,
    pub(crate) num_attention_heads: usize,
    pub(crate) max_position_embeddings: usize,
    pub(crate) type_vocab_size: usize,
    pub(crate) layer_norm_eps: f32,
}

impl Config {
    fn parse(json: Value) -> Result<Self> {
        for (key, supported) in [
            ("model_type", "bert"),
            ("hidden_act", "gelu"),
            ("position_embedding_type", "absolute"),
        ] {
            if let Some(found) = json.get(key).filter(|found| *found != supported) {
                bail!("{key} is {found}, and must be {supported:?}");
            }
        }
        let config: Self = serde_json::from_value(json)?;
        ensure!(
            config.hidden_size > 0 && config.hidden_size.is_multiple_of(config.num_attention_heads),
            "hidden_size must be a multiple of num_attention_heads"
        );
        ensure!(
            config.max_position_embeddings >= 2 && config.type_vocab_size > 0,
            "max_position_embeddings or type_vocab_size is too small"
        );
        Ok(config)
    }
}

/// How the vectors of the tokens become that of the text.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Pooling {
    Mean,
    FirstToken,
}

impl Pooling {
    fn parse(json: &Value) -> Option<Self> {
        let modes = json.as_object()?.iter().filter(|(_, value)| **value == true);
        let modes = modes.filter_map(|(key, _)| key.strip_prefix("pooling_mode_"));
        let modes = modes.chain(json.get("pooling_mode").and_then(Value::as_str));
        match Vec::from_iter(modes).as_slice() {
            ["mean_tokens" | "mean"] => Some(Self::Mean),
            ["cls_token" | "cls"] => Some(Self::FirstToken),
            _ => None,
        }
    }
}

pub struct Folder {
    pub(crate) config: Config,
    pub(crate) tokenizer: Source,
    pub(crate) weights: Arc<Source>,
    pub(crate) pooling: Pooling,
    pub(crate) tokens_max: Option<usize>,
    /// The same for every copy of a model, and different for another model.
    pub fingerprint: [u8; 32],
}

impl Folder {
    /// Reads only the small files and samples of the others, which takes milliseconds.
    pub fn open(dir: &Path) -> Result<Self> {
        let open = |name: &str| Source::open(dir.join(name));
        let optional = |name: &str| dir.join(name).exists().then(|| open(name)?.read_json());
        let settings = open(CONFIG)?;
        let config = Config::parse(settings.read_json()?)
            .with_context(|| format!("{settings} is not supported"))?;
        let unsupported = || format!("the model in {} is not supported", dir.display());
        ensure!(!dir.join("2_Dense").exists(), "{}: it has a Dense module", unsupported());
        let pooling = match optional("1_Pooling/config.json").transpose()? {
            Some(json) => Pooling::parse(&json)
                .with_context(|| format!("{}: its pooling must be mean or cls", unsupported()))?,
            None => Pooling::Mean,
        };
        let limits = optional("sentence_bert_config.json").transpose()?;
        let setting = |name| limits.as_ref().and_then(|json| json.get(name));
        let is_lowercase = setting("do_lower_case").is_some_and(|value| value == true);
        ensure!(!is_lowercase, "{}: do_lower_case must be false", unsupported());
        let tokens_max = setting("max_seq_length").and_then(|value| value.as_u64());
        let tokenizer = open(TOKENIZER)?;
        let weights = open(WEIGHTS)?;

        // Without the limit, which a copy may lack, and which leaves the vectors comparable.
        let mut hash = Sha256::new_with_prefix(format!("{pooling:?}"));
        [&settings, &tokenizer, &weights].iter().try_for_each(|it| it.add_samples(&mut hash))?;
        Ok(Self {
            config,
            tokenizer,
            weights: Arc::new(weights),
            pooling,
            tokens_max: tokens_max.map(usize::try_from).transpose()?,
            fingerprint: hash.finalize().into(),
        })
    }
}
