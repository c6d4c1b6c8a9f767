//! The names of POP states in tables. JSON output has the underlying fields instead.

use std::fmt;

/// Prints as `serving`, or as the POP's health followed by what an operator has ordered.
#[derive(Default)]
pub struct PopState<'a> {
    pub is_fenced: bool,
    pub is_unreachable: bool,
    /// The failing health check, such as `sick (late): held`.
    pub sickness: Option<&'a str>,
    pub is_cordoned: bool,
    pub is_draining: bool,
    /// `None` if the POP has not reported it.
    pub calls: Option<u32>,
}

impl PopState<'_> {
    /// Returns its name for a POP that may be the standby of a pair.
    pub fn with_role(&self, is_standby: bool) -> String {
        match self.to_string() {
            name if !is_standby || self.is_fenced || self.is_unreachable => name,
            name if name == "serving" => "standby".to_owned(),
            name => format!("{name}, standby"),
        }
    }
}

impl fmt::Display for PopState<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let health = match () {
            () if self.is_fenced => Some("fenced".to_owned()),
            () if self.is_unreachable => Some("unreachable".to_owned()),
            () => self.sickness.map(|sickness| sickness.replacen("sick", "unhealthy", 1)),
        };
        let order = match () {
            () if self.is_draining && self.calls == Some(0) => Some("drained"),
            () if self.is_draining => Some("draining"),
            () => self.is_cordoned.then_some("cordoned"),
        };
        match (health, order) {
            (Some(health), Some(order)) => write!(f, "{health}, {order}"),
            (health, order) => f.write_str(health.as_deref().or(order).unwrap_or("serving")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_state_has_one_name() {
        let serving = PopState::default;
        let cordoned = || PopState { is_cordoned: true, ..serving() };
        let draining = || PopState { is_draining: true, ..cordoned() };
        for (state, name) in [
            (serving(), "serving"),
            (cordoned(), "cordoned"),
            (draining(), "draining"),
            (PopState { calls: Some(1), ..draining() }, "draining"),
            (PopState { calls: Some(0), ..draining() }, "drained"),
            (
                PopState { sickness: Some("sick (late): held"), ..serving() },
                "unhealthy (late): held",
            ),
            (PopState { is_unreachable: true, ..cordoned() }, "unreachable, cordoned"),
            (PopState { is_unreachable: true, is_fenced: true, ..serving() }, "fenced"),
        ] {
            assert_eq!(state.with_role(false), name);
        }
        let fenced = PopState { is_fenced: true, ..serving() };
        let names = [serving(), cordoned(), fenced].map(|state| state.with_role(true));
        assert_eq!(names, ["standby", "cordoned, standby", "fenced"]);
    }
}
