//! Contact centres: queues, skills and calendars.

use std::collections::BTreeSet;

use proto::calendar::ParsedCalendar;
use proto::centre::{COLLECTION, VOICE, is_user};
use proto::control::{Calendar, Centre, Queue, QueueStep};
use proto::spelling::suggest;
use proto::violation::Violation;

use super::{Object, Reference, Scope};
use crate::check::{Check, LIST_MAX, count, label, range, sound, text};

const QUEUES_MAX: usize = 200;
const SKILLS_MAX: usize = 500;
const CHANNELS_MAX: usize = 16;
const STEPS_MAX: usize = 16;
const STEP_SKILLS_MAX: usize = 32;
const EXCEPTIONS_MAX: usize = 400;
const CORRECTIONS_MAX: usize = 120;
const HOURS_BYTES_MAX: usize = 256;
const HOLIDAY_BYTES_MAX: usize = 128;
const HOUR_S: u32 = 3_600;
/// E-mails may wait this long.
const WEEK_S: u32 = 7 * 24 * HOUR_S;

impl Object for Centre {
    const COLLECTION: &'static str = COLLECTION;
    const NOUN: &'static str = "centre";
    const MESSAGE: &'static str = "Centre";
    const ABOUT: &'static str = "Manage contact centres: queues, skills and calendars";
    const LEVEL: u32 = 10;
    const COUNT_MAX: usize = 1_000;
    const SCOPE: Scope = Scope::Tenant { count_max: 1 };

    fn id(&self) -> &str {
        &self.tenant
    }

    fn tenant(&self) -> &str {
        &self.tenant
    }

    fn check(&self) -> Check {
        if self.trunk.is_empty() {
            return Err(Violation::new(
                "trunk",
                "is missing: name the browser trunk that agents log in to",
            )
            .because("MISSING"));
        }
        label("trunk", &self.trunk)?;
        if !self.app.is_empty() {
            label("app", &self.app)?;
        } else if self.record_outbound {
            return Err(Violation::new(
                "record_outbound",
                "needs app: name the app of outbound calls",
            )
            .because("REQUIRES")
            .with("other", "app"));
        }
        self.regions.iter().try_for_each(|region| label("regions", region))?;
        check_names("regions", self.regions.iter(), LIST_MAX)?;
        check_names("skills", self.skills.iter(), SKILLS_MAX)?;
        check_names("calendars", self.calendars.keys(), LIST_MAX)?;
        check_names("queues", self.queues.keys(), QUEUES_MAX)?;
        if self.queues.is_empty() {
            return Err(Violation::new("queues", "is empty: add one, such as [queues.support]")
                .because("MISSING"));
        }
        check_channels(self)?;
        for (name, calendar) in &self.calendars {
            check_calendar(calendar).map_err(|why| why.within(&format!("calendars.{name}")))?;
        }
        self.queues.iter().try_for_each(|(name, queue)| {
            check_queue(self, queue).map_err(|why| why.within(&format!("queues.{name}")))
        })
    }

    fn references(&self) -> Vec<Reference> {
        let app = (!self.app.is_empty()).then(|| Reference::App(self.app.clone()));
        [Reference::BrowserTrunk(self.trunk.clone())].into_iter().chain(app).collect()
    }
}

fn check_names<'a>(
    field: &str,
    names: impl ExactSizeIterator<Item = &'a String>,
    count_max: usize,
) -> Check {
    count(field, names.len(), count_max)?;
    let mut seen = BTreeSet::new();
    for name in names {
        if !is_user(name) || name.starts_with('.') || name.ends_with('.') {
            return Err(Violation::new(
                field,
                format!(
                    "has {name:?}: write 1 to 64 ASCII letters, digits, hyphens, underscores \
                 or inner dots"
                ),
            )
            .because("BAD_NAME")
            .with("value", name));
        }
        if !seen.insert(name) {
            return Err(Violation::new(field, format!("has {name:?} twice: remove one"))
                .because("DUPLICATE")
                .with("value", name));
        }
    }
    Ok(())
}

fn check_channels(centre: &Centre) -> Check {
    check_names("channels", centre.channels.keys(), CHANNELS_MAX)?;
    let known = || centre.channels.keys().map(String::as_str).chain([VOICE, "chat", "email"]);
    for (name, channel) in &centre.channels {
        let field = format!("channels.{name}.blocks");
        check_names(&field, channel.blocks.iter(), CHANNELS_MAX)?;
        if let Some(unknown) = channel.blocks.iter().find(|name| known().all(|one| one != *name)) {
            let fix = suggest(unknown, known(), "give it an entry, even if it blocks nothing");
            return Err(Violation::new(
                &field,
                format!("has {unknown:?}, which is no channel: {fix}"),
            )
            .because("UNKNOWN")
            .with("value", unknown));
        }
    }
    Ok(())
}

fn check_calendar(calendar: &Calendar) -> Check {
    count("except", calendar.except.len(), EXCEPTIONS_MAX)?;
    count("hijri_starts", calendar.hijri_starts.len(), CORRECTIONS_MAX)?;
    text("hours", &calendar.hours, HOURS_BYTES_MAX)?;
    for (index, exception) in calendar.except.iter().enumerate() {
        text(&format!("except[{index}].hours"), &exception.hours, HOURS_BYTES_MAX)?;
        text(&format!("except[{index}].name"), &exception.name, HOLIDAY_BYTES_MAX)?;
    }
    ParsedCalendar::parse(calendar).map(drop)
}

fn check_calendar_name(centre: &Centre, name: &str) -> Check {
    if name.is_empty() || centre.calendars.contains_key(name) {
        return Ok(());
    }
    let fix = suggest(name, centre.calendars.keys().map(String::as_str), "add it there");
    Err(Violation::new("calendar", format!("{name:?} is not in calendars: {fix}"))
        .because("UNKNOWN")
        .with("value", name))
}

fn check_queue(centre: &Centre, queue: &Queue) -> Check {
    check_calendar_name(centre, &queue.calendar)?;
    for (field, value, allowed) in [
        ("priority_s", queue.priority_s, 0..=WEEK_S),
        ("target_s", queue.target_seconds(), 1..=WEEK_S),
        ("max_wait_s", queue.max_wait_s, 0..=WEEK_S),
        ("max_waiting", queue.max_waiting, 0..=100_000),
        ("ring_s", queue.ring_seconds(), 1..=600),
        ("wrap_s", queue.wrap_seconds(), 0..=HOUR_S),
        ("last_agent_s", queue.last_agent_seconds(), 0..=WEEK_S),
    ] {
        range(field, value, allowed)?;
    }
    sound("hold_music", &queue.hold_music)?;
    count("steps", queue.steps.len(), STEPS_MAX)?;
    let mut previous_s = None;
    for (index, step) in queue.steps.iter().enumerate() {
        check_step(centre, step, previous_s)
            .map_err(|why| why.within(&format!("steps[{index}]")))?;
        previous_s = Some(step.after_s);
    }
    Ok(())
}

fn check_step(centre: &Centre, step: &QueueStep, previous_s: Option<u32>) -> Check {
    let after_s = step.after_s;
    range("after_s", after_s, 0..=WEEK_S)?;
    match previous_s {
        None if after_s > 0 => {
            return Err(Violation::new(
                "after_s",
                format!("is {after_s}, but the first step opens at once: remove it"),
            )
            .because("OUT_OF_RANGE")
            .with("min", 0)
            .with("max", 0));
        }
        Some(previous_s) if after_s < previous_s => {
            return Err(Violation::new(
                "after_s",
                format!(
                    "is {after_s}, but the step before it has {previous_s}: list steps in the \
                 order in which they open"
                ),
            )
            .because("OUT_OF_RANGE")
            .with("min", previous_s)
            .with("max", WEEK_S));
        }
        _ => {}
    }
    check_calendar_name(centre, &step.calendar)?;
    check_names("skills", step.skills.keys(), STEP_SKILLS_MAX)?;
    for (name, level) in &step.skills {
        if !centre.has_skill(name) {
            let fix = suggest(name, centre.skills.iter().map(String::as_str), "add it there");
            return Err(Violation::new(
                "skills",
                format!("has {name:?}, which is not in the centre's skills: {fix}"),
            )
            .because("UNKNOWN")
            .with("value", name));
        }
        range(&format!("skills.{name}"), *level, 1..=100)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use proto::control::{CalendarException, Channel};

    use super::*;

    fn centre() -> Centre {
        let step = |after_s| QueueStep {
            after_s,
            skills: [("support".into(), 4), ("lang.de".into(), 1)].into(),
            calendar: "riyadh".into(),
            any_language: false,
        };
        let queue = Queue { steps: vec![step(0), step(20), step(20)], ..Queue::default() };
        let calendar = Calendar {
            time_zone: "Asia/Riyadh".into(),
            except: vec![CalendarException { days: "09-23".into(), ..<_>::default() }],
            ..Calendar::default()
        };
        Centre {
            tenant: "acme".into(),
            trunk: "acme-web".into(),
            regions: vec!["eu".into()],
            skills: vec!["support".into()],
            channels: [("sms".into(), Channel { blocks: vec!["voice".into()] })].into(),
            calendars: [("riyadh".into(), calendar)].into(),
            queues: [("q".into(), queue)].into(),
            app: "hotline".into(),
            record_outbound: true,
        }
    }

    /// Asserts the start of the error after each change.
    fn refuses<T>(part: fn(&mut Centre) -> &mut T, cases: &[Case<T>]) {
        assert_eq!(centre().check(), Ok(()));
        for (change, expected) in cases {
            let mut centre = centre();
            change(part(&mut centre));
            let error = centre.check().expect_err(expected);
            assert!(error.message.starts_with(expected), "{error}");
            assert_eq!(expected.split(' ').next(), Some(error.field.as_str()));
        }
    }

    type Case<T> = (fn(&mut T), &'static str);

    #[test]
    fn a_centre_needs_a_trunk_a_queue_and_plain_names() {
        let cases: &[Case<Centre>] = &[
            (|c| c.trunk.clear(), "trunk is missing"),
            (|c| c.queues.clear(), "queues is empty"),
            (|c| c.regions.push("eu".into()), "regions has \"eu\" twice"),
            (|c| c.regions.push("EU West".into()), "regions \"EU West\""),
            (|c| c.skills.push("first line".into()), "skills has \"first line\": write"),
            (|c| c.skills = vec!["a".into(); 501], "skills has 501 entries: at most 500"),
            (|c| _ = c.queues.insert(String::new(), Queue::default()), "queues has \"\""),
            (
                |c| c.queues.extend((0..200).map(|n| (n.to_string(), Queue::default()))),
                "queues has 201 entries: at most 200",
            ),
            (
                |c| c.channels.get_mut("sms").unwrap().blocks.push("vioce".into()),
                "channels.sms.blocks has \"vioce\", which is no channel: did you mean \"voice\"?",
            ),
        ];
        refuses(|centre| centre, cases);
    }

    #[test]
    fn a_mistake_in_a_queue_is_named_by_its_path_with_the_nearest_name() {
        let cases: &[Case<Queue>] = &[
            (
                |q| _ = q.steps[1].skills.insert("suport".into(), 1),
                "queues.q.steps[1].skills has \"suport\", which is not in the centre's skills: did \
                 you mean \"support\"?",
            ),
            (
                |q| q.steps[2].calendar = "Riyad".into(),
                "queues.q.steps[2].calendar \"Riyad\" is not in calendars: did you mean \"riyadh\"?",
            ),
            (
                |q| q.calendar = "manila".into(),
                "queues.q.calendar \"manila\" is not in calendars: add it there",
            ),
            (|q| _ = q.steps[0].skills.insert("lang.".into(), 1), "queues.q.steps[0].skills has"),
            (
                |q| _ = q.steps[0].skills.insert("support".into(), 0),
                "queues.q.steps[0].skills.support is 0: give 1 to 100",
            ),
            (|q| q.steps[0].after_s = 5, "queues.q.steps[0].after_s is 5, but the first step"),
            (|q| q.steps[2].after_s = 19, "queues.q.steps[2].after_s is 19, but the step before"),
            (|q| q.steps = vec![QueueStep::default(); 17], "queues.q.steps has 17 entries"),
            (|q| q.ring_s = Some(0), "queues.q.ring_s is 0: give 1 to 600"),
            (|q| q.wrap_s = Some(15_000), "queues.q.wrap_s is 15000: give 0 to 3600"),
            (|q| q.hold_music = "hold.wav".into(), "queues.q.hold_music must be like https://"),
            (|q| q.hold_music = "file:../key".into(), "queues.q.hold_music must name a file"),
        ];
        refuses(|centre| centre.queues.get_mut("q").unwrap(), cases);
    }

    #[test]
    fn a_mistake_in_a_calendar_is_named_by_its_path() {
        let cases: &[Case<Calendar>] = &[
            (|c| c.time_zone.clear(), "calendars.riyadh.time_zone \"\" is no name"),
            (|c| c.hours = "9-25".into(), "calendars.riyadh.hours \"9-25\""),
            (|c| c.except[0].hours = "closed".into(), "calendars.riyadh.except[0].hours"),
            (|c| c.except[0].days = "hijri 09-31".into(), "calendars.riyadh.except[0].days"),
            (|c| c.except = vec![c.except[0].clone(); 401], "calendars.riyadh.except has 401"),
            (
                |c| _ = c.hijri_starts.insert("1448-09".into(), "2027-03-09".into()),
                "calendars.riyadh.hijri_starts.1448-09 is",
            ),
        ];
        refuses(|centre| centre.calendars.get_mut("riyadh").unwrap(), cases);
    }
}
