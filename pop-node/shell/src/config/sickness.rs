//! `[sickness]`: the defences against a sick host.

use pop_core::sickness::Defences;
use proto::control::Sign;
use serde::Deserialize;

use super::ConfigError;

/// With the value `off`, no sign counts. It is for test meshes that share one busy machine.
const ENV_VAR: &str = "VOXMESH_SICKNESS";

#[derive(Deserialize, Default)]
#[serde(deny_unknown_fields, default)]
pub(super) struct SicknessFile {
    ignore: Vec<String>,
    hand_over: Option<bool>,
    fence: Option<bool>,
}

impl SicknessFile {
    pub(super) fn read(&self) -> Result<Defences, ConfigError> {
        let mut signs = Sign::ALL.to_vec();
        for name in &self.ignore {
            if Sign::ALL.iter().all(|sign| sign.name() != name) {
                let problem = format!("has {name:?}, which is not a health signal");
                let fix = "choose from late, queue, drops, loss, stutter, disk and clock";
                return Err(ConfigError::Value { table: "sickness", key: "ignore", problem, fix });
            }
            signs.retain(|sign| sign.name() != name);
        }
        if std::env::var_os(ENV_VAR).is_some_and(|value| value == "off") {
            signs.clear();
        }
        Ok(Defences {
            signs,
            hand_over: self.hand_over.unwrap_or(true),
            fence: self.fence.unwrap_or(true),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_defence_is_on_unless_it_is_switched_off() {
        let read = |text| toml::from_str::<SicknessFile>(text).unwrap().read();
        assert_eq!(
            read("").unwrap(),
            Defences { signs: Sign::ALL.into(), hand_over: true, fence: true }
        );
        let some = read("ignore = ['disk', 'clock']\nhand_over = false\nfence = false").unwrap();
        assert_eq!(some, Defences { signs: Sign::ALL[..5].into(), ..Defences::default() });
        let why = read("ignore = ['cpu']").unwrap_err().to_string();
        assert!(Sign::ALL.iter().all(|sign| why.contains(sign.name())), "{why}");
    }
}
