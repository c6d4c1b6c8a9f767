//! Any node answers for any call: it asks all the others, and the one that runs the program acts.
//!
//! Nothing says where a call runs, so nothing can be out of date after a loss.

use pop_core::pop::CallStream;
use proto::call::call_message::Kind;
use proto::call::program_message::Kind as Word;
use proto::id::PopId;
use proto::time::{Duration, Instant};

use super::form::invalid;
use super::{About, Answer, Question, moving, no_call};
use crate::node::Node;
use crate::node::record::Status;
use crate::node::shared::User;
use crate::node::words::{Command, Reply};

const TIMEOUT: Duration = Duration::from_secs(2);
/// A message of a call stream has at most 64 KiB.
const QUESTION_BYTES_MAX: usize = 60 << 10;
/// A program waits this long for an owner.
const ORPHAN: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub(crate) struct Survey {
    asker: Asker,
    waiting: Vec<CallStream>,
    best: Reply,
    until: Instant,
}

#[derive(Debug, Clone, Copy)]
enum Asker {
    Request(u64),
    /// A suspended half that timed out. Its app is notified of the end unless another node has the
    /// call.
    Orphan(u64),
}

impl Survey {
    fn consider(&mut self, reply: Reply) {
        // "No such call" holds only if all say so.
        if self.best.status == 404 || reply.status < 404 {
            self.best = reply;
        }
    }
}

impl Node {
    pub(super) fn ask_for_request(&mut self, request: u64, question: &Question, now: Instant) {
        match self.answer(question, now) {
            Answer { reply, is_final: true } => {
                self.shared.commands.push_back(Command::Reply { request, reply })
            }
            Answer { reply, .. } => self.ask_all(Asker::Request(request), question, reply, now),
        }
    }

    fn ask_all(&mut self, asker: Asker, question: &Question, best: Reply, now: Instant) {
        let mut survey = Survey { asker, waiting: Vec::new(), best, until: now + TIMEOUT };
        let bytes = serde_json::to_vec(question).unwrap_or_default();
        if bytes.len() > QUESTION_BYTES_MAX {
            return self
                .conclude(Survey { best: invalid("the parameters are too long"), ..survey }, now);
        }
        let shared = &mut self.shared;
        let number = shared.new_number();
        let others = shared.view.app_nodes().filter(|(id, _)| **id != shared.config.id);
        let others: Vec<(PopId, bool)> =
            others.map(|(id, node)| (id.clone(), node.expired)).collect();
        for (node, is_expired) in others {
            if shared.sees(&node) {
                let stream = shared.open(node, User::Survey(number));
                shared.say(&stream, Word::Question(bytes.clone()));
                survey.waiting.push(stream);
            } else if !is_expired {
                survey.consider(moving());
            }
        }
        self.wait_or_conclude(number, survey, now);
    }

    pub(crate) fn answer_node(&mut self, stream: CallStream, question: &[u8], now: Instant) {
        match serde_json::from_slice(question)
            .ok()
            .filter(|_| self.shared.view.app_node(&stream.peer).is_some())
        {
            Some(question) => {
                let answer = self.answer(&question, now);
                self.shared
                    .say(&stream, Word::Reply(serde_json::to_vec(&answer).unwrap_or_default()));
            }
            None => self.shared.count_refusal("bad_message"),
        }
        self.shared.close(stream);
    }

    /// Handles what a node answered, or with `None` that it did not.
    pub(crate) fn follow_survey(
        &mut self,
        stream: CallStream,
        number: u64,
        kind: Option<Kind>,
        now: Instant,
    ) {
        let Some(mut survey) = self.surveys.remove(&number) else { return };
        survey.waiting.retain(|other| *other != stream);
        self.shared.close(stream);
        match kind.and_then(read_answer) {
            Some(Answer { reply, is_final: true }) => {
                return self.conclude(Survey { best: reply, ..survey }, now);
            }
            Some(Answer { reply, .. }) => survey.consider(reply),
            None => survey.consider(moving()),
        }
        self.wait_or_conclude(number, survey, now);
    }

    fn wait_or_conclude(&mut self, number: u64, survey: Survey, now: Instant) {
        if survey.waiting.is_empty() {
            return self.conclude(survey, now);
        }
        self.surveys.insert(number, survey);
    }

    fn conclude(&mut self, survey: Survey, now: Instant) {
        survey.waiting.into_iter().for_each(|stream| self.shared.close(stream));
        let reply = survey.best;
        match survey.asker {
            Asker::Request(request) => {
                self.shared.commands.push_back(Command::Reply { request, reply })
            }
            Asker::Orphan(key) => {
                self.change(key, now, |half, shared| match half.suspended {
                    Some(_) if reply.status == 200 => half.has_moved = true,
                    Some(_) => half.end(Status::Completed, shared, now),
                    None => {}
                });
            }
        }
    }

    /// Ends the surveys that are late, and begins one for each half whose owner has not come back.
    pub(crate) fn watch_surveys(&mut self, now: Instant) {
        while let Some(late) = self.surveys.first_entry().filter(|first| first.get().until <= now) {
            let mut survey = late.remove();
            survey.consider(moving());
            self.conclude(survey, now);
        }
        let mut orphans = Vec::new();
        for half in self
            .halves
            .values_mut()
            .filter(|half| half.suspended.is_some_and(|since| since + ORPHAN <= now))
        {
            half.suspended = Some(now);
            let tenant = half.record.tenant.clone();
            let call = half.record.call.0;
            orphans.push((half.key, Question { tenant, call, about: About::Call, change: None }));
        }
        for (key, question) in orphans {
            self.ask_all(Asker::Orphan(key), &question, no_call(), now);
        }
    }
}

fn read_answer(kind: Kind) -> Option<Answer> {
    let Kind::Program(message) = kind else { return None };
    let Word::Reply(bytes) = message.kind? else { return None };
    serde_json::from_slice(&bytes).ok()
}
