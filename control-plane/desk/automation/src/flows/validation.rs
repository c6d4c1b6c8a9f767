//! Finds the mistakes in a flow that would otherwise show only while a customer is in it.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, Result, bail, ensure};
use desk_platform::config::parse_toml;
use desk_platform::documents::Document;
use desk_platform::error::{check_line, check_name, check_range, invalid};
use desk_platform::language::Text;
use desk_platform::names::{Kind, Names};
use desk_platform::settings::Section as _;
use desk_platform::store::{Db, args};
use desk_platform::words::words;
use desk_platform::{Desk, mesh, template};
use desk_records::cases::types::CaseTypes;
use desk_records::conversations::labels;
use desk_records::conversations::references::Reference;
use desk_records::inbox::Filter;
use serde::Deserialize;
use serde::de::IgnoredAny;

use super::spec::{CaseChange, Expect, Flow, Step, Trigger, Wait};
use crate::connectors;

const VARIABLES: [&str; 6] = ["case", "contact", "language", "message", "sender", "error"];
const KEYS: [(&str, &[&str]); 2] = [
    ("case", &["number", "type", "status", "subject", "fields"]),
    ("sender", &["member", "phone", "email"]),
];
const EXAMPLES_MAX: usize = 200;

impl Flow {
    /// `path` is a variable with its attributes, such as `case.number`.
    fn check_path(&self, path: &str) -> Result<()> {
        let mut parts = path.split('.');
        let name = parts.next().unwrap_or_default();
        let is_set = |step: &Step| step.set.as_ref().is_some_and(|set| set.contains_key(name));
        ensure!(
            VARIABLES.contains(&name)
                || self.steps.contains_key(name)
                || self.steps.values().any(is_set),
            "{name} is neither a step nor a variable"
        );
        if let Some(((_, keys), key)) = KEYS.iter().find(|(own, _)| *own == name).zip(parts.next())
        {
            ensure!(keys.contains(&key), "{name} has no {key}, but {}", keys.join(", "));
        }
        Ok(())
    }

    fn check_template(&self, source: &str) -> Result<()> {
        template::variables(source)?.iter().try_for_each(|path| self.check_path(path))
    }

    fn is_text(&self, path: &str) -> bool {
        let step = self.steps.get(path);
        path == "message"
            || path.starts_with("case.fields.")
            || step.is_some_and(|step| step.ask.is_some() && step.expect != Expect::Number)
    }

    fn check_expression(&self, source: &str) -> Result<()> {
        template::check_expression(source)?;
        self.check_template(&format!("{{{{ {source} }}}}"))?;
        // MiniJinja takes every text for greater than every number.
        let operands = source.split(['<', '>', '=', '!']).filter(|part| !part.is_empty());
        let is_boundary = |c: char| c.is_whitespace() || "()".contains(c);
        for (left, right) in operands.clone().zip(operands.skip(1)) {
            let left = left.rsplit(is_boundary).find(|token| !token.is_empty()).unwrap_or_default();
            let right =
                right.split(is_boundary).find(|token| !token.is_empty()).unwrap_or_default();
            for (text, number) in [(left, right), (right, left)] {
                if self.is_text(text) && number.parse::<f64>().is_ok() {
                    bail!(
                        "{text} is a text: ask with expect = \"number\", write {text}|float, or quote {number}"
                    );
                }
            }
        }
        Ok(())
    }

    fn check_starts(&self) -> Result<()> {
        let can_start = self.on.is_some() || !self.keywords.is_empty() || !self.examples.is_empty();
        ensure!(
            can_start,
            invalid(
                "keywords",
                "is empty, so nothing starts this flow: give it keywords, examples or on"
            )
        );
        ensure!(self.steps.contains_key("start"), invalid("steps.start", "is missing"));
        ensure!(
            self.examples.len() <= EXAMPLES_MAX,
            invalid("examples", format!("has more than {EXAMPLES_MAX} entries"))
        );
        for (field, entries) in [("examples", &self.examples), ("keywords", &self.keywords)] {
            for entry in entries {
                check_line(field, entry, 500)?;
                ensure!(
                    !words(entry, false).is_empty(),
                    invalid(field, "has an entry without words")
                );
            }
        }
        self.title
            .iter()
            .flat_map(Text::all)
            .try_for_each(|title| check_line("title", title, 200))?;
        let when = self.when.as_deref().map_or(Ok(()), |when| self.check_expression(when));
        when.map_err(|error| invalid("when", format!("is not valid: {error}")))
    }

    fn check_order(&self) -> Result<()> {
        let mut reached = BTreeSet::new();
        let mut pending = vec!["start"];
        while let Some(name) = pending.pop() {
            if reached.insert(name) {
                pending.extend(self.steps.get(name).into_iter().flat_map(Step::successors));
            }
        }
        let follow = |name: &&String| {
            let step = self.steps.get(*name)?;
            let waits = step.question().is_some() || step.approve.is_some() || step.wait.is_some();
            step.next.as_ref().filter(|_| !waits && step.branches.is_empty())
        };
        for name in self.steps.keys() {
            let place = format!("steps.{name}");
            ensure!(
                reached.contains(name.as_str()),
                invalid(&place, "is never reached: name it in a next")
            );
            let mut later = std::iter::successors(follow(&name), follow).take(self.steps.len());
            ensure!(
                !later.any(|it| it == name),
                invalid(&place, "is in a loop that neither waits nor branches")
            );
        }
        Ok(())
    }
}

impl Step {
    fn templates(&self) -> Vec<&str> {
        let mut texts = Vec::from_iter(
            [&self.say, &self.ask, &self.confirm].into_iter().flatten().flat_map(Text::all),
        );
        let case = self
            .case
            .iter()
            .flat_map(|case| case.fields.values().chain(&case.subject).chain(&case.note));
        let others = self.search.iter().chain(&self.approve).chain(self.input.values()).chain(case);
        texts.extend(others.map(String::as_str));
        texts
    }

    fn check(&self, place: &str, flow: &Flow) -> Result<()> {
        let Self { say, ask, confirm, search, call, set, case, approve, wait, handover, .. } = self;
        let kinds = [
            say.is_some(),
            ask.is_some(),
            confirm.is_some(),
            search.is_some(),
            call.is_some(),
            set.is_some(),
            case.is_some(),
            self.change.is_some(),
            approve.is_some(),
            wait.is_some(),
            handover.is_some(),
        ];
        let rule = "must have one of say, ask, confirm, search, call, set, case, change, approve, wait and handover";
        ensure!(kinds.into_iter().filter(|is_given| *is_given).count() == 1, invalid(place, rule));
        let is_question = !self.choices.is_empty() || self.expect != Expect::Text;
        ensure!(
            ask.is_some() || !is_question,
            invalid(place, "has choices or expect, which need ask")
        );
        // Its job is tried for an hour.
        let is_remote = call.is_some() || search.is_some();
        ensure!(
            !is_remote || self.timeout_minutes <= Some(60),
            invalid(place, "may have a timeout_minutes of at most 60")
        );
        ensure!(
            call.is_some() || self.input.is_empty(),
            invalid(place, "has input, which needs call")
        );
        for next in self.successors() {
            ensure!(
                flow.steps.contains_key(next),
                invalid(place, format!("leads to {next:?}, which is no step"))
            );
        }
        handover
            .iter()
            .filter(|queue| !queue.is_empty())
            .try_for_each(|queue| check_name(&format!("{place}.handover"), queue))?;
        set.iter()
            .flat_map(BTreeMap::keys)
            .try_for_each(|name| check_variable(&format!("{place}.set"), name))?;
        let expressions = self
            .branches
            .iter()
            .map(|branch| &branch.when)
            .chain(set.iter().flat_map(BTreeMap::values));
        let results = self
            .templates()
            .into_iter()
            .map(|it| flow.check_template(it))
            .chain(expressions.map(|it| flow.check_expression(it)));
        results
            .collect::<Result<(), _>>()
            .map_err(|error| invalid(place, format!("is not valid: {error}")))
    }
}

fn check_variable(field: &str, name: &str) -> Result<()> {
    let is_word = name.starts_with(|c: char| c.is_ascii_alphabetic())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
    let rule = format!(
        "has the name {name:?}: use letters, digits and underscores, and none of {}",
        VARIABLES.join(", ")
    );
    (is_word && !VARIABLES.contains(&name)).then_some(()).ok_or_else(|| invalid(field, rule))
}

/// Also checks that the connectors and case types exist.
pub(super) async fn check(db: &mut Db, text: &str) -> Result<()> {
    let flow = Flow::parse(text)?;
    flow.check_starts()?;
    let types = CaseTypes::load(db).await?;
    let opened = flow.steps.values().filter_map(|step| step.case.as_ref()?.kind.as_ref());
    let has_case = flow.on.is_some_and(Trigger::is_of_case) || opened.count() > 0;
    for (name, step) in &flow.steps {
        let place = format!("steps.{name}");
        check_variable("steps", name)?;
        step.check(&place, &flow)?;
        if let Some(call) = &step.call {
            connectors::check_action(db, &format!("{place}.call"), call, &step.input).await?;
        }
        let awaited =
            if let Some(Wait::Status(statuses)) = &step.wait { statuses.as_slice() } else { &[] };
        let needs_case = step.case.is_some() || step.approve.is_some() || !awaited.is_empty();
        ensure!(
            has_case || !needs_case,
            invalid(&place, "needs a case: open one with case.type in an earlier step")
        );
        for status in step.case.iter().flat_map(|case| &case.status).chain(awaited) {
            ensure!(
                types.any_has_status(status),
                invalid(
                    &place,
                    format!("has the status {status:?}, which no type in settings/cases has")
                )
            );
        }
        if let Some(CaseChange { kind: Some(kind), status, .. }) = &step.case {
            let statuses = types.get(&format!("{place}.case.type"), kind)?.statuses();
            ensure!(
                status.as_deref().is_none_or(|status| statuses.contains(&status)),
                invalid(
                    &format!("{place}.case.status"),
                    format!("must be one of {}", statuses.join(", "))
                )
            );
        }
    }
    flow.check_order()
}

/// Checks the keys of rules. An older release may have deleted their labels, which must not block other changes.
pub(super) async fn check_rule(db: &mut Db, flow: &Flow, text: &str) -> Result<()> {
    #[derive(Deserialize)]
    struct Keys {
        #[serde(default)]
        filter: BTreeMap<String, IgnoredAny>,
    }
    for key in parse_toml::<Keys>(text)?.filter.keys() {
        ensure!(Filter::is_key(key), invalid(&format!("filter.{key}"), "is no key of a filter"));
    }
    let lists = [("sender", &flow.sender), ("subject", &flow.subject), ("words", &flow.words)];
    let has_keys =
        !flow.filter.is_empty() || flow.is_paused || lists.iter().any(|(_, it)| !it.is_empty());
    ensure!(
        flow.is_rule() || !has_keys,
        invalid("on", "must be an event of a conversation, as this is a rule")
    );
    ensure!(
        !flow.is_rule() || (flow.keywords.is_empty() && flow.examples.is_empty()),
        invalid("keywords", "and examples are for the bot: a rule has words")
    );
    for (field, entries) in lists {
        ensure!(
            entries.len() <= EXAMPLES_MAX,
            invalid(field, format!("has more than {EXAMPLES_MAX} entries"))
        );
        for entry in entries {
            check_line(field, entry, 200)?;
            ensure!(!words(entry, false).is_empty(), invalid(field, "has an entry without words"));
        }
    }
    super::senders::check(&flow.sender)?;
    ensure!(
        (flow.on == Some(Trigger::ConversationIdle)) == flow.idle_minutes.is_some(),
        invalid("idle_minutes", "is needed for conversation.idle, and only for that")
    );
    check_range("idle_minutes", flow.idle_minutes.unwrap_or(1), 1..=525_600)?;
    flow.filter.condition_for_anybody(&mut args![])?;
    labels::check(db, "filter.label", &Vec::from_iter(flow.filter.labels().map(str::to_owned)))
        .await?;
    for (name, step) in &flow.steps {
        ensure!(
            !flow.is_rule() || step.question().is_none(),
            invalid(
                &format!("steps.{name}"),
                "asks a question, which a rule cannot: use a flow with keywords"
            )
        );
        if let Some(actions) = &step.change {
            let place = format!("steps.{name}.change");
            ensure!(*actions != Default::default(), invalid(&place, "changes nothing"));
            actions.check(db, &place).await?;
        }
    }
    Ok(())
}

pub(super) async fn check_stored(db: &mut Db) -> Result<()> {
    for Document { name, text, .. } in Document::all(db, super::DOCUMENT).await? {
        check(db, &text).await.with_context(|| format!("the flow {name}"))?;
    }
    Ok(())
}

pub(super) async fn find_users(db: &mut Db, reference: Reference<'_>) -> Result<Vec<String>> {
    let names = Names::load(db, Kind::Flow).await?;
    let documents = Document::all(db, super::DOCUMENT).await?.into_iter();
    let users = documents.filter_map(|Document { name, text, .. }| {
        let flow = Flow::parse(&text).ok()?;
        let mut changes = flow.steps.values().flat_map(|step| &step.change);
        let is_used = flow.filter.uses(reference) || changes.any(|it| it.uses(reference));
        is_used.then(|| {
            format!("{} {}", if flow.is_rule() { "rule" } else { "flow" }, names.get(&name))
        })
    });
    Ok(users.collect())
}

/// The finding of `desk check`.
pub(super) async fn check_all(desk: &Desk) -> Result<String> {
    let mut db = desk.store.read().await?;
    check_stored(&mut db).await?;
    let flows = Flow::all(&mut db).await?;
    for (name, flow) in &flows {
        if let Some(refusal) = flow.find_unconfirmed(&mut db).await? {
            return Err(refusal.context(format!("the flow {name}")));
        }
    }
    let runs: i64 = db.one("SELECT COUNT(*) FROM flow_run", args![]).await?.unwrap_or(0);
    drop(db);
    let queues = Vec::from_iter(flows.iter().flat_map(|(name, flow)| {
        let queues = flow.steps.values();
        let queues = queues.filter_map(|step| {
            step.handover.as_ref().or_else(|| step.change.as_ref()?.queue.as_ref())
        });
        queues.filter(|queue| !queue.is_empty()).map(move |queue| (name, queue))
    }));
    if !queues.is_empty() {
        let centre = mesh::client::ask_any(desk).await.context("the router cannot be asked")?;
        for (name, queue) in queues {
            ensure!(centre.has_queue(queue), "the flow {name}: the centre has no queue {queue}");
        }
    }
    Ok(format!("{} are valid, and {runs} runs are open", flows.len()))
}
