//! Scheduling of overlapping runs: only one at a time starts its mesh, injects a fault or hangs up.
//! The others only measure audio meanwhile.

use tokio::sync::{Mutex, MutexGuard};

/// A run's part in it.
#[derive(Debug)]
pub(super) struct Turn<'a> {
    gate: &'a Mutex<()>,
    held: Option<MutexGuard<'a, ()>>,
}

impl<'a> Turn<'a> {
    /// Waits until no other run does anything but listen.
    pub(super) async fn wait(gate: &'a Mutex<()>) -> Self {
        Self { gate, held: Some(gate.lock().await) }
    }

    /// From now on this run only listens.
    pub(super) fn pass(&mut self) {
        self.held = None;
    }

    /// Takes the turn back if nobody has it.
    pub(super) fn take(&mut self) -> bool {
        self.held = self.held.take().or_else(|| self.gate.try_lock().ok());
        self.held.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_one_run_does_more_than_listen() {
        let gate = Mutex::default();
        let mut first = Turn::wait(&gate).await;
        assert!(first.take(), "it has it already");
        first.pass();
        let mut second = Turn::wait(&gate).await;
        assert!(!first.take() && second.take());
        drop(second);
        assert!(first.take());
    }
}
