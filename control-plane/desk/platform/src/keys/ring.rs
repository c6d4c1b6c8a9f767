//! The key of `master_key` or `minors_key` that seals, and the others that still open values.
//!
//! The database says which key is current: its row of `meta` opens with it. That key also seals the retired
//! ones, so a value that no rotation has sealed anew stays readable when its key has left the source.

use std::sync::{PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

use anyhow::{Context as _, Result};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::key::{Key, parse};
use super::source::{self, Secret};
use crate::config::{Config, KeySource};
use crate::store::{Db, args};

/// What a rotation hands on to the next key.
#[derive(Clone, Serialize, Deserialize)]
struct Inherited {
    retired: Vec<Key>,
    /// It never changes, because the numbers and addresses behind many hashes are not stored.
    hashing: Key,
}

struct State {
    current: Key,
    inherited: Inherited,
    /// What the source had when it was last read, the newest first.
    offered: Vec<Secret>,
}

impl State {
    fn others(&self) -> impl Iterator<Item = &Key> {
        self.inherited.retired.iter().chain(self.offered.iter().map(|secret| &secret.sealing))
    }

    fn next(&self) -> Option<&Key> {
        let newest = &self.offered.first().filter(|secret| secret.is_line)?.sealing;
        (*newest != self.current && !self.inherited.retired.contains(newest)).then_some(newest)
    }
}

pub struct Keyring {
    /// Its key in `desk.toml`, and the id of its row.
    pub name: &'static str,
    source: KeySource,
    state: RwLock<State>,
}

impl Keyring {
    pub(super) async fn read(
        config: &Config,
        name: &'static str,
        source: &KeySource,
    ) -> Result<Self> {
        let offered = source::read(config, name, source).await?;
        let Secret { sealing: current, hashing, .. } = offered.first().context("no key")?.clone();
        let state =
            State { current, inherited: Inherited { retired: Vec::new(), hashing }, offered };
        Ok(Self { name, source: source.clone(), state: state.into() })
    }

    fn state(&self) -> RwLockReadGuard<'_, State> {
        self.state.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn state_mut(&self) -> RwLockWriteGuard<'_, State> {
        self.state.write().unwrap_or_else(PoisonError::into_inner)
    }

    fn inherited_row(&self) -> String {
        format!("{} inherited", self.name)
    }

    pub(crate) async fn read_source(&self, config: &Config) -> Result<()> {
        let offered = source::read(config, self.name, &self.source).await?;
        self.state_mut().offered = offered;
        Ok(())
    }

    /// Takes the key that the database names, and refuses a source without it.
    pub(crate) async fn load(&self, db: &mut Db) -> Result<()> {
        let name = self.name;
        let sql = "INSERT INTO meta (id, value) VALUES ($1, $2) ON CONFLICT DO NOTHING";
        db.run(sql, args![name, self.seal(name, &())?]).await?;
        let sql = "SELECT value, (SELECT value FROM meta WHERE id = $2) FROM meta WHERE id = $1";
        let (proof, inherited): (String, Option<String>) =
            db.one(sql, args![name, self.inherited_row()]).await?.unwrap_or_default();
        let mut state = self.state_mut();
        let secret = state.offered.iter().find(|it| it.sealing.open::<()>(name, &proof).is_ok());
        let Secret { sealing, hashing, .. } = secret.cloned().with_context(|| {
            format!("{name} is not the key that this database was made with or rotated to: restore that key")
        })?;
        state.inherited = match inherited {
            Some(sealed) => sealing.open(&self.inherited_row(), &sealed)?,
            None => Inherited { retired: Vec::new(), hashing },
        };
        state.current = sealing;
        Ok(())
    }

    pub(super) fn hashing(&self) -> Key {
        self.state().inherited.hashing.clone()
    }

    /// Returns the source's newest key, if it has never been in use.
    pub(crate) fn next(&self) -> Option<Key> {
        self.state().next().cloned()
    }

    /// Makes the database name another key. [`Self::load`] then takes it.
    pub(crate) async fn store_next(&self, db: &mut Db, next: &Key) -> Result<()> {
        let inherited = {
            let state = self.state();
            let mut retired = Vec::new();
            for key in [&state.current].into_iter().chain(state.others()) {
                if key != next && !retired.contains(key) {
                    retired.push(key.clone());
                }
            }
            Inherited { retired, hashing: state.inherited.hashing.clone() }
        };
        db.set_meta(self.name, &next.seal(self.name, &())?).await?;
        let row = self.inherited_row();
        db.set_meta(&row, &next.seal(&row, &inherited)?).await.map(drop)
    }

    pub(crate) fn is_current(&self, context: &str, sealed: &str) -> bool {
        self.state().current.open_base64(context, sealed).is_ok()
    }

    pub fn seal_bytes(&self, context: &str, bytes: Vec<u8>) -> Result<String> {
        self.state().current.seal_base64(context, bytes)
    }

    pub fn open_bytes(&self, context: &str, sealed: &str) -> Result<Vec<u8>> {
        let state = self.state();
        let open = |key: &Key| key.open_base64(context, sealed);
        open(&state.current)
            .or_else(|error| state.others().find_map(|key| open(key).ok()).ok_or(error))
    }

    pub fn seal(&self, context: &str, value: &impl Serialize) -> Result<String> {
        self.seal_bytes(context, serde_json::to_vec(value)?)
    }

    pub fn open<T: DeserializeOwned>(&self, context: &str, sealed: &str) -> Result<T> {
        parse(context, &self.open_bytes(context, sealed)?)
    }

    /// Does not try the retired keys that have left the source.
    pub(crate) fn open_with_source<T: DeserializeOwned>(
        &self,
        context: &str,
        sealed: &str,
    ) -> Option<T> {
        self.state().offered.iter().find_map(|secret| secret.sealing.open(context, sealed).ok())
    }

    pub fn wrap(&self, context: &str, key: &Key) -> Result<String> {
        self.seal_bytes(context, key.0.into())
    }

    pub fn unwrap(&self, context: &str, wrapped: &str) -> Result<Key> {
        Ok(Key(self.open_bytes(context, wrapped)?.as_slice().try_into()?))
    }
}
