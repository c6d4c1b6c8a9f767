//! Hashes passwords with Argon2id, and refuses those that are easy to guess.

use std::ops::RangeInclusive;

use anyhow::{Result, anyhow, ensure};
use argon2::Argon2;
use argon2::password_hash::phc::PasswordHash;
use argon2::password_hash::{PasswordHasher as _, PasswordVerifier as _};
use tokio::sync::Semaphore;
use zxcvbn::{Score, zxcvbn};

use crate::Desk;
use crate::access::users::User;
use crate::error::invalid;

const CHARS: RangeInclusive<usize> = 12..=256;
/// The estimate's time grows quickly with the length.
const ESTIMATED_CHARS: usize = 48;
/// Anybody can make the server hash, which takes 19 MiB and a core.
static HASHING: Semaphore = Semaphore::const_new(2);

async fn compute<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T> {
    let _permit = HASHING.acquire().await?;
    Ok(tokio::task::spawn_blocking(work).await?)
}

pub(super) async fn hash(password: String) -> Result<String> {
    let salt = crate::keys::random::<16>()?;
    let hash = move || Argon2::default().hash_password_with_salt(password.as_bytes(), &salt);
    let hash = compute(hash).await?;
    Ok(hash.map_err(|error| anyhow!("cannot hash the password: {error}"))?.to_string())
}

/// Takes the same time without a stored hash.
pub(super) async fn verify(stored: Option<String>, password: String) -> Result<bool> {
    let Some(stored) = stored else { return hash(password).await.map(|_| false) };
    let is_right =
        move |hash| Argon2::default().verify_password(password.as_bytes(), &hash).is_ok();
    compute(move || PasswordHash::new(&stored).is_ok_and(is_right)).await
}

pub(super) async fn check_strength(desk: &Desk, user: &User, password: &str) -> Result<()> {
    ensure!(
        CHARS.contains(&password.chars().count()),
        invalid("password", "must have 12 to 256 characters")
    );
    let start = String::from_iter(password.chars().take(ESTIMATED_CHARS));
    let User { email, name, .. } = user;
    let context = format!("{email} {name} {} {} voxmesh", desk.config.mesh.tenant, desk.config.url);
    let estimate = move || {
        let words = context.split(|it: char| !it.is_alphanumeric()).chain(context.split(' '));
        zxcvbn(&start, &Vec::from_iter(words.filter(|word| !word.is_empty()))).score()
    };
    ensure!(
        compute(estimate).await? >= Score::Three,
        invalid("password", "is common or easy to guess: use several unrelated words")
    );
    Ok(())
}
