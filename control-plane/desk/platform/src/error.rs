//! Errors that are the client's to fix, and those that decide a job's next attempt. They travel in
//! `anyhow::Error`, and any other error is ours.

use std::ops::RangeInclusive;
use std::time::Duration;

use anyhow::{Error, Result};
use axum::http::StatusCode;
use mesh_web::Problem;

#[derive(Debug)]
pub struct Refusal(pub Problem);

impl std::fmt::Display for Refusal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match &self.0 {
            Problem { reason, detail, .. } if **reason == *"INVALID" => f.write_str(detail),
            Problem { detail, fix, .. } => write!(f, "{detail}: {fix}"),
        }
    }
}

impl std::error::Error for Refusal {}

pub fn refusal(problem: Problem) -> Error {
    Refusal(problem).into()
}

pub fn refuse(status: StatusCode, reason: &str, detail: impl Into<String>, fix: &str) -> Error {
    refusal(Problem::new(status, reason, detail, fix))
}

/// `what` follows the name of the field, as in "must be a number".
pub fn invalid(field: &str, what: impl std::fmt::Display) -> Error {
    refusal(Problem::invalid(field, format!("{field} {what}").trim_start()))
}

pub fn not_found(what: &str) -> Error {
    refuse(StatusCode::NOT_FOUND, "NOT_FOUND", format!("there is no such {what}"), "check the id")
}

pub fn conflict(reason: &str, detail: impl Into<String>, fix: &str) -> Error {
    refuse(StatusCode::CONFLICT, reason, detail, fix)
}

pub fn forbidden(detail: impl Into<String>) -> Error {
    refuse(StatusCode::FORBIDDEN, "FORBIDDEN", detail, "ask an administrator")
}

pub fn bad_signature(fix: &str) -> Error {
    refuse(StatusCode::UNAUTHORIZED, "BAD_SIGNATURE", "the signature is missing, wrong or old", fix)
}

pub fn no_engine(name: &str) -> Error {
    let fix = format!("add [engines.{name}] to desk.toml");
    conflict("NO_ENGINE", format!("there is no engine for {name}"), &fix)
}

/// For a failure of the mesh, a bucket or a CRM.
pub fn unavailable(error: &Error, fix: &str) -> Error {
    refuse(StatusCode::FAILED_DEPENDENCY, "DEPENDENCY_FAILED", format!("{error:#}"), fix)
}

pub fn check_version(given: Option<i64>, stored: i64) -> Result<()> {
    match given {
        Some(given) if given != stored => {
            Err(conflict("VERSION_MISMATCH", "somebody else has changed it", "read it again"))
        }
        _ => Ok(()),
    }
}

/// Checks one line of a person's text.
pub fn check_line(field: &str, text: &str, chars_max: usize) -> Result<()> {
    if text.chars().count() > chars_max || text.contains(char::is_control) {
        return Err(invalid(field, format!("must be one line of at most {chars_max} characters")));
    }
    Ok(())
}

pub fn check_text(field: &str, text: &str, chars_max: usize) -> Result<()> {
    let is_text = (1..=chars_max).contains(&text.chars().count()) && !text.contains('\0');
    is_text
        .then_some(())
        .ok_or_else(|| invalid(field, format!("must have 1 to {chars_max} characters")))
}

pub fn check_range<T: PartialOrd + std::fmt::Display>(
    field: &str,
    value: T,
    range: RangeInclusive<T>,
) -> Result<()> {
    let outside = || invalid(field, format!("must be from {} to {}", range.start(), range.end()));
    range.contains(&value).then_some(()).ok_or_else(outside)
}

pub fn check_name(field: &str, name: &str) -> Result<()> {
    let rule = "must be 1 to 64 letters, digits, dots, hyphens or underscores";
    let is_name = proto::centre::is_user(name) && !name.starts_with('.');
    is_name.then_some(()).ok_or_else(|| invalid(field, rule))
}

/// Returns the address in lower case.
pub fn read_email(field: &str, text: &str) -> Result<String> {
    let email = text.trim().to_lowercase();
    let is_odd = |c: char| c.is_whitespace() || c.is_control() || "<>,;\"".contains(c);
    let has_parts =
        |(user, host): (&str, &str)| !user.is_empty() && !host.is_empty() && !host.contains('@');
    match email.len() <= 254
        && !email.contains(is_odd)
        && email.split_once('@').is_some_and(has_parts)
    {
        true => Ok(email),
        false => Err(invalid(field, "must be like name@example.com")),
    }
}

pub fn read_language(field: &str, text: &str) -> Result<String> {
    crate::language::read_tag(text)
        .ok_or_else(|| invalid(field, "must be a code such as de or es-MX"))
}

pub fn to_problem(error: Error) -> Problem {
    let error = match error.downcast::<Refusal>() {
        Ok(Refusal(problem)) => return problem,
        Err(error) => error,
    };
    tracing::warn!("a request failed: {error:#}");
    if crate::store::is_failure(&error) {
        let fix = "try again; if it lasts, run desk check";
        return Problem::new(
            StatusCode::SERVICE_UNAVAILABLE,
            "DATABASE",
            "the database failed",
            fix,
        );
    }
    let fix = "the log of desk has the cause";
    Problem::new(StatusCode::INTERNAL_SERVER_ERROR, "INTERNAL", "the request failed", fix)
}

/// The context of an error after which another attempt is useless.
#[derive(Debug)]
pub struct Permanent;

impl std::fmt::Display for Permanent {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("refused")
    }
}

/// The context of an error after which nothing has happened. The next attempt waits at least so long.
#[derive(Debug, Clone, Copy)]
pub struct Retry(pub Duration);

impl std::fmt::Display for Retry {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("not sent")
    }
}

impl Retry {
    /// Leaves the pause to the job queue.
    pub const SOON: Self = Self(Duration::ZERO);

    pub fn unless_decided(error: Error) -> Error {
        if error.is::<Permanent>() || error.is::<Self>() {
            error
        } else {
            error.context(Self::SOON)
        }
    }
}

pub fn check_url(field: &str, text: &str) -> Result<()> {
    let is_valid = |url: url::Url| {
        matches!(url.scheme(), "http" | "https")
            && url.username().is_empty()
            && url.password().is_none()
    };
    let is_valid =
        url::Url::parse(text).is_ok_and(is_valid) && text.parse::<axum::http::Uri>().is_ok();
    is_valid
        .then_some(())
        .ok_or_else(|| invalid(field, "must be like https://example.com, without a password"))
}

pub fn check_country(field: &str, country: &str) -> Result<()> {
    let is_known = proto::numbering::country(country).is_some()
        && country.len() == 2
        && country == country.to_uppercase();
    is_known.then_some(()).ok_or_else(|| invalid(field, "must be a country code such as DE"))
}
