//! Test calls for operators: parses the request, and renders the verdict as text and JSON.

use pop_core::pop::{ResolveError, TestOrder, TestReport, TestState, TestVerdict};
use pop_media::codec::Codec;
use pop_media::media::DropReason;
use proto::control::{PopAnswer, TestCall};
use proto::e164::E164;
use proto::id::{PopId, TrunkId};
use serde_json::json;
use tokio::sync::mpsc;

use super::ask::ask;
use crate::clock::Clock;
use crate::quality;
use crate::signaling::StatusRequest;

/// Starts a test, or reports its progress.
pub(super) async fn run(
    wanted: TestCall,
    signaling: &mpsc::Sender<StatusRequest>,
    clock: &Clock,
) -> Result<PopAnswer, String> {
    let TestCall {
        test_id,
        trunk_id,
        trunk,
        to,
        from,
        principal,
        standby_pop_id,
        inbound_to,
        fingerprint,
    } = wanted;
    let is_inbound = !inbound_to.is_empty();
    let to = if is_inbound { inbound_to } else { to };
    let number = |text: &str| E164::parse(text).map_err(|error| format!("a number {error}"));
    let order = match trunk {
        Some(trunk) => {
            let from = (!from.is_empty()).then(|| number(&from)).transpose()?;
            let standby = (!standby_pop_id.is_empty()).then(|| PopId::new(&standby_pop_id));
            let standby = standby.transpose().map_err(|error| format!("standby_pop_id {error}"))?;
            Some(Box::new(TestOrder {
                trunk,
                to: number(&to)?,
                from,
                standby,
                is_inbound,
                fingerprint,
            }))
        }
        None => None,
    };
    let called = order.as_ref().map(|order| order.to.clone());
    let trunk = TrunkId::new(&trunk_id).map_err(|error| format!("trunk_id {error}"))?;
    let state = ask(signaling, |answer| StatusRequest::TestTrunk(trunk, test_id, order, answer));
    let state = match state.await?.map_err(|refusal| refusal.to_string())? {
        TestState::Done(report) => return Ok(done(&report, clock)),
        TestState::Behind => "behind",
        TestState::Waiting => "waiting",
        TestState::Calling => {
            if let Some(to) = called {
                let verb = if is_inbound { "answering" } else { "placing" };
                tracing::info!(by = principal, trunk = trunk_id, %to, "{verb} a test call");
            }
            "calling"
        }
    };
    Ok(PopAnswer { document: json!({ "state": state }).to_string(), ..PopAnswer::default() })
}

fn done(report: &TestReport, clock: &Clock) -> PopAnswer {
    let verdict = report.verdict();
    let (finding, fix) = explain(report);
    let trunk = &report.order.trunk.trunk_id;
    let works = verdict == TestVerdict::Works;
    let outcome = match verdict {
        TestVerdict::Works => "works",
        TestVerdict::NotTested => "was not tested",
        _ => "failed the test",
    };
    let pop = &report.pop;
    let to = report.order.to.as_str();
    let is_inbound = report.order.is_inbound;
    let place = if is_inbound { "at" } else { "from" };
    let lines = [
        Some(format!("trunk {trunk} {outcome}: {finding}")),
        fix.map(|fix| format!("fix: {fix}")),
        audio(report),
        report.call_id.map(|id| format!("call: {id} {place} POP {pop} to {to}")),
    ];
    // The checks are about reaching the carrier.
    let checks = if is_inbound { Vec::new() } else { report.checks() };
    let checked = checks.iter().map(|c| format!("{} {}: {}", c.topic, c.grade.name(), c.finding));
    let mut words = lines.into_iter().flatten().chain(checked).collect::<Vec<_>>().join("\n  ");
    let mut document = json!({
        "state": "done",
        "trunk": trunk,
        "pop": pop.as_str(),
        "to": to,
        "works": works,
        "verdict": verdict.name(),
        "finding": finding,
        "fix": fix,
        "checks": checks.iter().map(|check| json!({
            "topic": check.topic,
            "grade": check.grade.name(),
            "finding": check.finding,
        })).collect::<Vec<_>>(),
        "call_id": report.call_id.map(|id| id.to_string()),
        "address": report.flow.map(|flow| flow.remote.to_string()),
        "status": report.response.as_ref().map(|(status, _)| status.code()),
        "answer_ms": report.answered_after.map(|time| time.as_millis()),
        "audio": report.heard.map(|heard| json!({
            "packets": heard.packets,
            "sound_ms": heard.sound.as_millis(),
            "level_dbov": heard.level.map(|level| level.rms_dbov.round()),
            "echo_ms": heard.echo.map(|delay| delay.as_millis()),
        })),
        "quality": report.quality.as_ref().map(|of| quality::report(of, clock)),
    });
    if let Some(((text, failover), fields)) =
        super::failover_test::describe(report).zip(document.as_object_mut())
    {
        words = format!("{text}\n\nBefore the move: {words}");
        fields.insert("failover".into(), failover);
    }
    PopAnswer { document: document.to_string(), words, ..PopAnswer::default() }
}

fn audio(report: &TestReport) -> Option<String> {
    let quality = report.quality.as_ref()?;
    let heard = report.heard?;
    let codec = quality.codec.map_or("no codec", Codec::name);
    let sent = quality.sent;
    let received = heard.packets;
    let lost = quality.lost;
    let sound = heard.level.map_or(String::new(), |level| {
        let jitter_ms = quality.jitter.as_secs_f64() * 1e3;
        let seconds = heard.sound.as_secs_f64();
        format!(", jitter {jitter_ms:.1} ms, {seconds:.1} s of sound at {:.0} dBov", level.rms_dbov)
    });
    Some(format!("audio: {codec}, {sent} packets sent, {received} received, {lost} lost{sound}"))
}

/// Returns what was found, and what to do about it.
fn explain(report: &TestReport) -> (String, Option<&'static str>) {
    let peer = report.flow.map(|flow| flow.remote.to_string()).unwrap_or_default();
    let (status, phrase) =
        report.response.clone().map(|(status, phrase)| (status.code(), phrase)).unwrap_or_default();
    let reported = format!("{peer} responded {status} {phrase}");
    let is_inbound = report.order.is_inbound;
    let connected = format!("{peer} {}", if is_inbound { "called" } else { "answered" });
    let (finding, fix) = match report.verdict() {
        TestVerdict::Works => {
            let heard = match report.heard.and_then(|heard| heard.echo) {
                Some(delay) => format!("the test tones were echoed after {} ms", delay.as_millis()),
                None if is_inbound => "its audio arrives; ours does if you heard beeps".into(),
                None => "its audio arrives; ours does if the callee heard beeps".into(),
            };
            return (format!("{connected}, and {heard}"), None);
        }
        TestVerdict::NotTested => explain_obstacle(report),
        TestVerdict::Unresolved | TestVerdict::Unreachable | TestVerdict::NoResponse => {
            not_reached(report)
        }
        TestVerdict::Tls => (
            format!("the TLS handshake with {peer} failed"),
            "see the tls check; the trunk's tls options say which certificates are trusted",
        ),
        TestVerdict::NotAnswered => (
            format!("{reported}, but nobody picked up"),
            "pick up, or give --to a number that answers by itself",
        ),
        TestVerdict::Credentials if report.order.trunk.outbound_auth.is_none() => (
            format!("{reported}, and the trunk has no credentials"),
            "put the trunk with --outbound-auth USER:PASSWORD",
        ),
        TestVerdict::Credentials => (
            format!("{reported} to the trunk's credentials"),
            "correct --outbound-auth; if it is right, test with --from a number of that account",
        ),
        TestVerdict::Refused => (reported, fix_of_status(status)),
        TestVerdict::NoCommonMedia => (
            match report.bad_answer {
                Some(why) => format!("{peer} answered, but {why}"),
                None => format!("{reported} to the codecs and encryption we offered"),
            },
            "set the trunk's --codec and --srtp to what the carrier wants",
        ),
        TestVerdict::NoAudio | TestVerdict::Silence if report.hung_up => (
            format!("{connected}, and hung up before any audio arrived"),
            if is_inbound {
                "stay on the line, and speak"
            } else {
                "give --to a number that speaks or echoes for five seconds"
            },
        ),
        TestVerdict::NoAudio => no_audio(report, &connected),
        TestVerdict::Silence => (
            format!("{connected} and its packets arrive, but they contain only silence"),
            "speak during the test; with an echo number, this means that our audio does not reach it",
        ),
        TestVerdict::PoorAudio => (
            format!("{connected}, but too many of its packets are lost"),
            "look at the network between carrier and POP; compare with another --pop",
        ),
    };
    (finding, Some(fix))
}

fn explain_obstacle(report: &TestReport) -> (String, &'static str) {
    let why = report.local_failure.as_deref().unwrap_or("no report from its media thread");
    let fix = match why {
        "trunk_full" => "wait until the trunk has fewer calls, or raise its --max-calls",
        _ => "look at that POP's log and test again, or name another with --pop",
    };
    let verb = if report.order.is_inbound { "complete" } else { "make" };
    (format!("POP {} could not {verb} the call ({why})", report.pop), fix)
}

fn not_reached(report: &TestReport) -> (String, &'static str) {
    let host = &report.order.trunk.host;
    let pop = &report.pop;
    match (report.unresolved, report.flow) {
        (Some(ResolveError::NotFound), _) => {
            (format!("the name {host} does not resolve"), "correct the trunk's --host")
        }
        (Some(_), _) => (
            format!("POP {pop} got no DNS response for {host}"),
            "look at /etc/resolv.conf of that POP, and at the name servers of that domain",
        ),
        (None, None) => (
            format!("POP {pop} has no SIP address of the transport and IP version of {host}"),
            "add one to [sip] listen of that POP, or change the trunk's --transport or --host",
        ),
        (None, Some(flow)) => {
            let how = if report.unreachable {
                "cannot be reached"
            } else {
                "does not respond to INVITEs"
            };
            let transport = flow.transport.as_param();
            (
                format!("{} {how} over {transport} from {}", flow.remote, flow.local.ip()),
                "check the trunk's --host, --port and --transport, and that carrier and firewalls \
                 allow the POP's address",
            )
        }
    }
}

const fn fix_of_status(status: u16) -> &'static str {
    match status {
        200..300 => "that answer lacks what a dialog needs, such as a Contact: tell the carrier",
        300..400 => "redirections are not followed: set --host to the server that takes calls",
        402 => "look at the balance of your account with the carrier",
        403 => "have the carrier allow the POP's address; test with --from a number it gave you",
        404 | 410 | 484 | 604 => "the carrier is reached: give --to a number that it can call",
        433 => "it rejects anonymous calls: test with --from a number it gave you",
        408 | 480 | 486 | 600 | 603 => {
            "the callee is busy or unavailable: try later, or another --to"
        }
        _ => "ask the carrier why, with this status and the time of the call",
    }
}

fn no_audio(report: &TestReport, connected: &str) -> (String, &'static str) {
    let Some((reason, source)) = report.heard.and_then(|heard| heard.dropped) else {
        return (
            format!("{connected}, but no audio arrived"),
            "open the POP's [media] ports for UDP, see that the carrier reaches its [media] \
             address, and name the carrier's media addresses in --source",
        );
    };
    let fix = match reason {
        DropReason::WrongSource => "if that address is the carrier's, add it to --source",
        DropReason::SrtpTag => {
            "it is not encrypted as negotiated: compare --srtp with the carrier's"
        }
        _ => "it is not the negotiated codec: give the trunk one --codec, or ask the carrier",
    };
    (format!("{connected}, but audio from {source} is dropped ({})", reason.name()), fix)
}
