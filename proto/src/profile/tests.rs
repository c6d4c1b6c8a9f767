use super::settings::{self, Slot};
use super::*;

fn trunk(assignments: &str) -> Result<Trunk, Invalid> {
    let mut trunk = Trunk::default();
    assignments.split(' ').try_for_each(|assignment| set(&mut trunk, assignment))?;
    check(&trunk).map(|()| trunk)
}

#[test]
fn every_option_is_set_read_and_reset_by_its_key() {
    for setting in settings::options() {
        let value = match setting.slot(&mut Trunk::default()) {
            Slot::Flag(_) => "true",
            Slot::OnByDefault(_) => "false",
            Slot::Number(_) | Slot::Text(_) => "7",
            Slot::Numbers(_) | Slot::Texts(_) => "7,8",
            Slot::Choice(_, choices) => choices.last().unwrap().name,
        };
        let mut trunk = Trunk::default();
        set(&mut trunk, &format!("{}={value}", setting.key)).unwrap();
        assert!(!setting.slot(&mut trunk).is_default());
        assert_eq!(setting.slot(&mut trunk).text(), value);
        set(&mut trunk, &format!("{}=", setting.key)).unwrap();
        assert_eq!(trunk, Trunk::default(), "{}", setting.key);
    }
}

#[test]
fn lists_change_by_single_entries() {
    assert_eq!(trunk("pops=a,b pops+=c pops+=c pops-=a").unwrap().pop_ids, ["b", "c"]);
    let mut trunk = Trunk::default();
    set(&mut trunk, "headers.rules=out set X-A: b=1,c").unwrap();
    assert_eq!(trunk.profile.unwrap().headers.unwrap().rules, ["out set X-A: b=1,c"]);
}

#[test]
fn mistakes_name_the_key_and_the_fix() {
    let large = format!("tls.roots={}", "x".repeat(BYTES_MAX));
    for (assignments, words) in [
        ("number.fromat=digits", "did you mean numbers.format?"),
        ("ring_seconds=9", "did you mean failover.ring_seconds?"),
        ("srtp=required", "did you mean media_encryption?"),
        ("zzz=1", "trunks options"),
        ("host", "KEY=VALUE"),
        ("host+=a", "host is no list"),
        ("pops-=a", "pops has no entry"),
        ("max_calls=9s", "whole number"),
        ("numbers.format=e164", "plus, digits, national"),
        ("numbers.format=national", "set default_region"),
        ("numbers.add_prefix=1@", "numbers.add_prefix is"),
        ("numbers.request_user=a\r\nVia:", "control character"),
        ("numbers.called_header_out=Via", "writes itself"),
        ("numbers.extension_base=+49302312", "numbers.extension_digits is 0"),
        ("numbers.extension_base=+1202 numbers.extension_digits=2", "length"),
        ("numbers.short_codes=1455", "set default_region"),
        ("default_region=AT numbers.emergency_numbers=+431455", "without the country code"),
        ("routing.may_call=all", "unset, own, any"),
        (&large, "at most"),
    ] {
        let error_text = trunk(assignments).unwrap_err().to_string();
        assert!(error_text.contains(words), "{error_text}");
    }
    let mut newer = trunk("numbers.uri=tel").unwrap();
    newer.profile.as_mut().unwrap().numbers.as_mut().unwrap().uri = 9;
    assert_eq!(check(&newer).unwrap_err().key, "numbers.uri");
}

#[test]
fn named_profiles_are_valid_and_each_fact_has_a_source() {
    for named in named::ALL {
        let mut trunk = Trunk::default();
        like(&mut trunk, named.name).unwrap();
        check(&trunk).unwrap();
        // Of the fields that have flags, `trunks put --like` takes over these three.
        let rest =
            Trunk { transport: 0, media_encryption: 0, codecs: vec![], profile: None, ..trunk };
        assert_eq!(rest, Trunk::default());
        for fact in named.text.split("\n\n").skip(1) {
            assert!(fact.contains("\n# Source") && fact.contains("https://"), "{fact}");
        }
    }
}
