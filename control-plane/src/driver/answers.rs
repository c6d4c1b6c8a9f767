//! The answers of one turn, delivered as a batch.
//!
//! Woken one by one from the driver's thread, each caller costs a wake of a thread, and a
//! connection writes each answer alone. So a task of the API's runtime takes all of a turn and
//! wakes their callers from there.

use tokio::sync::{mpsc, oneshot};

use super::ProposalOutcome;

/// A callback that notifies a waiting caller.
pub(super) type Delivery = Box<dyn FnOnce() + Send>;

/// Turns that may wait to be handed out; beyond that the driver delivers them itself.
const TURNS: usize = 64;
/// So few are not worth another task's turn.
const FEW: usize = 2;

pub(super) enum Answer {
    Proposed(oneshot::Sender<ProposalOutcome>, ProposalOutcome),
    Other(Delivery),
}

impl Answer {
    fn deliver(self) {
        match self {
            // The caller may have left.
            Self::Proposed(reply, proposed) => drop(reply.send(proposed)),
            Self::Other(deliver) => deliver(),
        }
    }
}

pub(super) struct Answers {
    batch: Vec<Answer>,
    turns: mpsc::Sender<Vec<Answer>>,
}

impl Answers {
    /// Hands out on the runtime of the caller.
    pub(super) fn start() -> Self {
        let (turns, mut waiting) = mpsc::channel::<Vec<Answer>>(TURNS);
        tokio::spawn(async move {
            while let Some(batch) = waiting.recv().await {
                batch.into_iter().for_each(Answer::deliver);
            }
        });
        Self { batch: Vec::new(), turns }
    }

    pub(super) fn push(&mut self, answer: Answer) {
        self.batch.push(answer);
    }

    /// Hands the answers over for delivery. Must be called before anything that takes long.
    pub(super) fn hand_over(&mut self) {
        if self.batch.len() <= FEW {
            return self.batch.drain(..).for_each(Answer::deliver);
        }
        let batch = std::mem::take(&mut self.batch);
        if let Err(
            mpsc::error::TrySendError::Full(batch) | mpsc::error::TrySendError::Closed(batch),
        ) = self.turns.try_send(batch)
        {
            batch.into_iter().for_each(Answer::deliver);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lost(answers: &mut Answers) -> oneshot::Receiver<ProposalOutcome> {
        let (reply, answer) = oneshot::channel();
        answers.push(Answer::Proposed(reply, ProposalOutcome::Lost));
        answer
    }

    #[tokio::test]
    async fn all_answers_of_a_turn_arrive_however_many() {
        let mut answers = Answers::start();
        for count in [0, 1, FEW, FEW + 1, 100] {
            let waiting: Vec<_> = (0..count).map(|_| lost(&mut answers)).collect();
            answers.hand_over();
            for answer in waiting {
                assert_eq!(answer.await, Ok(ProposalOutcome::Lost));
            }
        }
    }

    #[tokio::test]
    async fn nobody_is_forgotten_when_turns_pile_up() {
        let mut answers = Answers::start();
        // The task has no turn before the first await.
        let waiting: Vec<_> = (0..TURNS + 3)
            .flat_map(|_| {
                let of_batch: Vec<_> = (0..=FEW).map(|_| lost(&mut answers)).collect();
                answers.hand_over();
                of_batch
            })
            .collect();
        for answer in waiting {
            assert_eq!(answer.await, Ok(ProposalOutcome::Lost));
        }
    }
}
