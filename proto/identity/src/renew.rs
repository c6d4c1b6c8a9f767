//! Renewal: the next certificate for the same identity, asked for with the present one.

use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use mesh_host::diagnosis::facts::Certificate;
use mesh_host::files;
use proto::control::RenewRequest;
use proto::control::enrollment_client::EnrollmentClient;
use rcgen::KeyPair;
use tokio::sync::watch;
use tonic::Status;
use tonic::transport::Channel;

use crate::join::{JoinError, JoinResult, request_of, take};

/// When a certificate is valid, in seconds since the Unix epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Validity {
    pub not_before: i64,
    pub not_after: i64,
}

impl Validity {
    /// Two thirds of it are over: time to renew, with a third left for repairs.
    pub fn is_due(&self, now: SystemTime) -> bool {
        let length = self.not_after.saturating_sub(self.not_before);
        seconds(now).saturating_sub(self.not_before) >= length / 3 * 2
    }

    /// Seconds until it ends; negative afterwards.
    pub fn left(&self, now: SystemTime) -> i64 {
        self.not_after.saturating_sub(seconds(now))
    }
}

fn seconds(time: SystemTime) -> i64 {
    let since = time.duration_since(UNIX_EPOCH).unwrap_or(Duration::ZERO);
    i64::try_from(since.as_secs()).unwrap_or(i64::MAX)
}

/// Why there is no new certificate.
#[derive(Debug, thiserror::Error)]
pub enum RenewError {
    #[error("the control node refuses: {}", .0.message())]
    Status(#[from] Status),
    /// Its content, or a key.
    #[error(transparent)]
    Join(#[from] JoinError),
}

/// Asks one node, over a connection with the present certificate.
pub async fn renew(channel: Channel) -> Result<JoinResult, RenewError> {
    let key = KeyPair::generate().map_err(JoinError::from)?;
    let csr = request_of(&key).map_err(JoinError::from)?;
    let answer = EnrollmentClient::new(channel).renew(RenewRequest { csr }).await?;
    Ok(take(answer.into_inner(), &key)?)
}

/// How often the age is looked at.
const AGE_CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// The longest wait after a renewal that did not come about. The first waits are short, because
/// just after a start no node may be known or ready yet.
const RETRY_DELAY_MAX: Duration = Duration::from_secs(600);
const RETRY_FIRST: Duration = Duration::from_secs(1);

/// What [`keep_fresh`] last saw. A process has one certificate.
#[derive(Clone)]
struct CurrentCertificate {
    validity: Validity,
    file: Option<PathBuf>,
}

fn current_certificate() -> MutexGuard<'static, Option<CurrentCertificate>> {
    static CURRENT: Mutex<Option<CurrentCertificate>> = Mutex::new(None);
    CURRENT.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Says how the certificate of this process stands.
pub fn facts() -> Option<Certificate> {
    let CurrentCertificate { validity, file } = current_certificate().clone()?;
    Some(Certificate {
        left_seconds: validity.left(SystemTime::now()),
        lifetime_seconds: validity.not_after.saturating_sub(validity.not_before),
        renews_itself: file.is_some(),
        obstacle: file.as_deref().and_then(obstacle),
    })
}

/// Says why this process could not replace the file, which is written beside itself and renamed.
pub fn obstacle(file: &Path) -> Option<String> {
    let dir = file.parent()?;
    let error = rustix::fs::access(dir.join("."), rustix::fs::Access::WRITE_OK).err()?;
    Some(format!("{} cannot be written: {error}", dir.display()))
}

/// Shows the seconds that are left, and renews `file` in time by asking `nodes` in turn; for ever.
/// Without a file that holds key and certificate both, renewal is left to who wrote the two.
pub async fn keep_fresh(
    validity: watch::Receiver<Validity>,
    file: Option<&Path>,
    nodes: impl Fn() -> Vec<Channel>,
    show: impl Fn(i64),
) {
    let mut retry = RETRY_FIRST;
    loop {
        let now = SystemTime::now();
        let current = *validity.borrow();
        show(current.left(now));
        *current_certificate() =
            Some(CurrentCertificate { validity: current, file: file.map(Path::to_owned) });
        let mut pause = AGE_CHECK_INTERVAL;
        if let (true, Some(file)) = (current.is_due(now), file)
            && !renewed(file, &nodes()).await
        {
            pause = retry;
            retry = RETRY_DELAY_MAX.min(retry * 2);
        } else {
            retry = RETRY_FIRST;
        }
        tokio::time::sleep(pause).await;
    }
}

async fn renewed(file: &Path, nodes: &[Channel]) -> bool {
    for node in nodes {
        match renew(node.clone()).await {
            Ok(joined) => match files::write(file, joined.pem.as_bytes(), 0o600) {
                Ok(()) => return true, // The file watcher loads it.
                Err(error) => {
                    let file = file.display();
                    tracing::error!(%error, %file, "a renewed certificate cannot be written");
                    return false;
                }
            },
            Err(error) => {
                tracing::debug!(%error, "a control node failed to renew this certificate")
            }
        }
    }
    tracing::warn!(
        "no control node renews this certificate: check that one has [ca], or issue one"
    );
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn renewal_is_due_after_two_thirds() {
        let validity = Validity { not_before: 1_000, not_after: 1_300 };
        let at = |seconds| UNIX_EPOCH + Duration::from_secs(seconds);
        assert!(!validity.is_due(at(1_199)) && validity.is_due(at(1_200)));
        assert_eq!((validity.left(at(1_299)), validity.left(at(1_310))), (1, -10));
        assert!(!validity.is_due(at(0)));
    }
}
