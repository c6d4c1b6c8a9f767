//! Good files and bad ones.

use super::*;

pub(crate) const GOOD: &str = include_str!("../../../../deploy/pop-node.toml");

fn parse(text: &str) -> Result<Config, ConfigError> {
    Config::parse(text, Path::new("pop.toml"))
}

fn refusal(from: &str, to: &str) -> String {
    assert!(GOOD.contains(from), "the example has no {from}");
    parse(&GOOD.replacen(from, to, 1)).unwrap_err().to_string()
}

#[test]
fn the_shipped_example_is_good() {
    let config = parse(GOOD).unwrap();
    assert_eq!(config.id.as_str(), "fra1");
    assert_eq!(config.sip.first().unwrap().transport, Transport::Udp);
    assert_eq!(*config.media_ports.start() % 2, 0);
}

#[test]
fn revocation_lists_need_a_signer_unless_the_file_is_older_than_that_rule() {
    let strict = "require_revocation_signers = true\n";
    let lists = format!("{GOOD}\n[stir]\ntrust_anchors = ['a']\nrevocation_lists = ['b']\n");
    for text in [lists.clone(), format!("{lists}revocation_signers = []")] {
        let refusal = parse(&text).unwrap_err().to_string();
        assert!(refusal.contains("[stir] revocation_signers is missing"), "{refusal}");
        assert!(parse(&text.replace(strict, "")).unwrap().stir.has_unchecked_lists());
    }
    let signed = parse(&format!("{lists}revocation_signers = ['c']")).unwrap();
    assert!(!signed.stir.has_unchecked_lists());
}

#[test]
fn a_web_url_is_an_origin() {
    let with = |url: &str| parse(&GOOD.replace("[pop]\n", &format!("[pop]\nweb_url = {url:?}\n")));
    assert_eq!(with("https://US.example.com:443/").unwrap().web_url, "https://us.example.com");
    assert_eq!(with("http://localhost:8000").unwrap().web_url, "http://localhost:8000");
    for wrong in
        ["us.example.com", "wss://a.example", "https://a.example/sip", "https://a;b", "https://u@a"]
    {
        assert!(with(wrong).unwrap_err().to_string().contains("[pop] web_url"), "{wrong}");
    }
}

#[test]
fn a_location_is_given_in_degrees() {
    let text = GOOD.replace("# location =", "location =");
    let location = parse(&text.replace("8.68", "-74")).unwrap().location.unwrap();
    assert_eq!((location.latitude_e6, location.longitude_e6), (50_110_000, -74_000_000));
    for (from, to, why) in [
        ("50.11", "90.1", "latitude 90.1, which is not from -90 to 90"),
        ("8.68", "nan", "longitude NaN"),
        ("\"Frankfurt\"", "\"\"", "needs a city"),
        ("latitude =", "lat =", "lat"),
    ] {
        let refusal = parse(&text.replace(from, to)).unwrap_err().to_string();
        assert!(refusal.contains(why), "{refusal}");
    }
}

#[test]
fn phones_need_ports_of_their_own() {
    let with = |listen: &str| parse(&format!("{GOOD}\n[phones]\nlisten = [{listen:?}]\n"));
    assert_eq!(
        with("udp:192.0.2.1:5070").unwrap().public_phone_addresses(),
        ["udp:192.0.2.1:5070"]
    );
    assert_eq!(with("ws:127.0.0.1:8080").unwrap().public_phone_addresses(), ["ws:127.0.0.1:8080"]);
    for (listen, why) in [
        ("udp:192.0.2.1:5060", "another listener"),
        ("tls:192.0.2.1:5071", "no certificate"),
        ("wss:192.0.2.1:8443", "no certificate"),
        ("ws:192.0.2.1:8080", "loopback"),
    ] {
        let refusal = with(listen).unwrap_err().to_string();
        assert!(refusal.starts_with("[phones] listen") && refusal.contains(why), "{refusal}");
    }
    let unused = format!("{GOOD}\n[phones]\nlisten = ['tcp:127.0.0.1:5070']\nbehind_proxy = true");
    assert!(parse(&unused).unwrap_err().to_string().starts_with("[phones] behind_proxy"));
}

#[test]
fn media_may_have_an_address_of_each_family() {
    let both = "address = [\"192.0.2.1\", \"2001:db8::1\"]";
    let config = parse(&GOOD.replacen("address = \"192.0.2.1\"", both, 1)).unwrap();
    let addresses: Vec<_> = config.media_addresses.all().map(|ip| ip.to_string()).collect();
    assert_eq!(addresses, ["192.0.2.1", "2001:db8::1"]);
}

#[test]
fn one_media_port_is_enough_for_any_number_of_calls() {
    let text = GOOD.replacen("ports = \"20000-29999\"", "shared_port = 20000\nthreads = 2", 1);
    let text = text.replacen("dscp = 46", "dscp = 0", 1);
    let config = parse(&text.replacen("max_calls = 1000", "max_calls = 90000", 1)).unwrap();
    assert_eq!((config.media_shared, config.media_dscp), (true, 0));
    assert_eq!((config.media_threads, config.media_pinned), (2, true));
    assert_eq!(config.media_ports, 20_000..=20_003);
}

/// Parses the example with its `[bgp]`, changed.
fn with_bgp(from: &str, to: &str) -> Result<Config, ConfigError> {
    let keys = ["[bgp]", "bmp_", "routers = ", "upstreams = ", "drain_", "cost_", "rpki_"];
    let line = |line: &str| match line.strip_prefix("# ") {
        Some(key) if keys.iter().any(|k| key.starts_with(k)) => format!("{key}\n"),
        Some(_) | None => format!("{line}\n"),
    };
    let text: String = GOOD.lines().map(line).collect();
    assert!(text.contains(from), "the example has no {from}");
    parse(&text.replacen(from, to, 1))
}

#[test]
fn routers_and_their_neighbors_are_checked() {
    let bgp = with_bgp("[bgp]", "[bgp]").unwrap().bgp.unwrap();
    assert_eq!(bgp.bmp_listen.port(), 11_019);
    assert_eq!(bgp.station.routers.len(), 1);
    assert_eq!(bgp.station.upstreams[0][0].address.to_string(), "198.51.100.1");
    assert_eq!((bgp.station.policy.drain.len(), bgp.station.policy.cost.len()), (1, 1));
    assert_eq!(bgp.rpki_caches, ["192.0.2.5:323".parse().unwrap()]);
    assert!(with_bgp("198.51.100.1\"]]", "198.51.100.1@192.0.2.254\"]]").is_ok());
    for (from, to, expected) in [
        ("[[\"198.51.100.1\"]]", "[]", "[bgp] upstreams lists 0, [overlay] listen 1"),
        ("\"198.51.100.1\"", "\"198.51.100.1@10.0.0.1\"", "[bgp] upstreams has"),
        ("\"198.51.100.1\"", "\"transit\"", "[bgp] upstreams has \"transit\""),
        ("routers = [\"192.0.2.254\"]", "routers = []", "[bgp] routers lists 0"),
        ("192.0.2.1:11019", "192.0.2.1", "[bgp] bmp_listen is \"192.0.2.1\""),
        ("65010:666", "65010:66666", "[bgp] drain_communities has \"65010:66666\""),
        ("192.0.2.5:323", "192.0.2.5", "[bgp] rpki_caches has \"192.0.2.5\""),
        ("= 5.0", "= -5.0", "[bgp] cost_communities gives \"65010:70\" -5"),
    ] {
        let text = with_bgp(from, to).unwrap_err().to_string();
        assert!(text.contains(expected), "{text}");
    }
}

#[test]
fn an_heir_and_what_it_inherits_are_checked() {
    let heir = GOOD.replacen("# heir = ", "heir = ", 1);
    assert_eq!(parse(&heir).unwrap().heir.unwrap().as_str(), "fra2");
    let own = heir.replacen("heir = \"fra2\"", "heir = \"fra1\"", 1);
    let own = parse(&own).unwrap_err().to_string();
    assert!(own.starts_with("[pop] heir is this POP itself; "), "{own}");
    let good =
        "[[inherit]]\npop = \"fra3\"\nsip = [\"udp:203.0.113.1:5060\"]\nmedia = \"203.0.113.1\"\n";
    let parsed = parse(&format!("{GOOD}\n{good}")).unwrap().inherit;
    assert_eq!((parsed[0].pop.as_str(), parsed[0].sip.len()), ("fra3", 1));
    for (from, to, expected) in [
        ("fra3", "Fra 3", "[inherit] pop has 'F'"),
        ("udp:", "", "[inherit] sip has \"203.0.113.1:5060\""),
        ("media = \"203.0.113.1\"", "media = \"fra3\"", "[inherit] media is \"fra3\""),
    ] {
        let bad = format!("{GOOD}\n{}", good.replacen(from, to, 1));
        let text = parse(&bad).unwrap_err().to_string();
        assert!(text.starts_with(expected), "{text}");
    }
    let ours = good.replacen("udp:203.0.113.1", "udp:192.0.2.1", 1);
    for shared in [ours, format!("{good}{good}")] {
        let text = parse(&format!("{GOOD}\n{shared}")).unwrap_err().to_string();
        assert!(text.contains("also in [sip] listen or another [[inherit]]"), "{text}");
    }
}

#[test]
fn a_partner_is_another_pop_with_a_port_for_each_call() {
    let paired = GOOD.replacen("# partner = ", "partner = ", 1);
    let config = parse(&format!("{paired}\n[apps]")).unwrap();
    assert_eq!(config.app_node().unwrap().partner, None);
    assert_eq!((config.partner.unwrap().as_str(), config.address_move.as_secs()), ("fra2", 30));
    for (from, to, expected) in [
        ("partner = \"fra2\"", "partner = \"fra1\"", "[pop] partner is this POP itself"),
        ("# heir = ", "heir = ", "[pop] partner is set together with heir"),
        ("\nports = ", "\nshared_port = 20000 # ", "[pop] partner is set together with [media]"),
        ("# address_move_seconds = 30", "address_move_seconds = 0", "[pop] address_move_seconds"),
    ] {
        let text = parse(&paired.replacen(from, to, 1)).unwrap_err().to_string();
        assert!(text.starts_with(expected), "{text}");
    }
}

#[test]
fn an_unknown_key_is_named_with_its_line() {
    let text = refusal("region = ", "regoin = ");
    assert!(text.starts_with("pop.toml line "), "{text}");
    assert!(text.contains("unknown field `regoin`"), "{text}");
    assert!(!text.contains('\n'), "{text}");
}

#[test]
fn a_missing_table_is_named() {
    let text = parse("[pop]\nid=\"a\"\nregion=\"eu\"\nmesh=\"m\"\ndata_dir=\"/x\"\n")
        .unwrap_err()
        .to_string();
    assert!(text.contains("missing field `sip`"), "{text}");
}

#[test]
fn values_that_cannot_be_are_refused_with_a_fix() {
    let cases = [
        ("id = \"fra1\"", "id = \"Fra 1\"", "[pop] id has 'F'"),
        ("udp:192.0.2.1:5060", "192.0.2.1:5060", "[sip] listen has \"192.0.2.1:5060\""),
        ("udp:192.0.2.1:5060", "udp:0.0.0.0:5060", "carriers cannot send to"),
        (
            "address = \"192.0.2.1\"",
            "address = [\"192.0.2.1\", \"192.0.2.2\"]",
            "[media] address is [\"192.0.2.1\", \"192.0.2.2\"]",
        ),
        ("20000-29999", "20001-29999", "[media] ports is \"20001-29999\""),
        ("20000-29999", "20000-20099", "[media] ports has 100 ports, but 1000 calls need"),
        ("ports = \"20000-29999\"", "", "[media] ports is missing"),
        ("ports = \"20000-29999\"", "shared_port = 20001", "[media] shared_port is 20001"),
        (
            "ports = \"20000-29999\"",
            "threads = 2\nshared_port = 65534",
            "[media] shared_port is 65534, which leaves",
        ),
        ("ports = ", "threads = 0\nports = ", "[media] threads is 0"),
        ("ports = ", "shared_port = 20000\nports = ", "[media] shared_port is given together"),
        ("dscp = 46", "dscp = 64", "[media] dscp is 64"),
        ("listen = \"192.0.2.1:4433\"", "listen = \"4433\"", "[overlay] listen is \"4433\""),
        ("\"192.0.2.11:7000\"", "\"192.0.2.11\"", "[control] endpoints has \"192.0.2.11\""),
        ("max_calls = 1000", "max_calls = 0", "[limits] max_calls is 0"),
        ("session_expires = 1800", "session_expires = 60", "[sip] session_expires is 60"),
        ("min_session_expires = 90", "min_session_expires = 30", "[sip] min_session_expires"),
        ("kernel_relay = \"auto\"", "kernel_relay = false", "write \"auto\" or \"off\""),
        ("probe_interval = 180", "probe_interval = 1", "[sip] probe_interval is 1"),
    ];
    for (from, to, expected) in cases {
        let text = refusal(from, to);
        assert!(text.contains(expected), "{text}");
        assert!(text.contains("; "), "no fix in {text}");
    }
}

#[test]
fn what_is_advertised_is_checked_and_told_to_the_mesh() {
    let sip = "\n[sip]\nadvertise = [\"sbc.example.com\", \"203.0.113.5\"]";
    let config = parse(&GOOD.replacen("\n[sip]", sip, 1)).unwrap();
    assert_eq!(config.public_sip_addresses(), ["udp:203.0.113.5:5060", "tcp:203.0.113.5:5060"]);
    for (table, value) in [
        ("[sip]", "'203.0.113.5:5060'"),
        ("[sip]", "['203.0.113.5', '203.0.113.6']"),
        ("[media]", "'sbc.example.com'"),
    ] {
        let error_text = refusal(&format!("\n{table}"), &format!("\n{table}\nadvertise = {value}"));
        assert!(error_text.starts_with(&format!("{table} advertise is")), "{error_text}");
    }
}

#[test]
fn tls_needs_a_certificate_and_a_port_of_its_own() {
    let error_text = refusal("udp:192.0.2.1:5060", "tls:192.0.2.1:5060");
    assert!(
        error_text.contains("add [[sip.certificate]]") && error_text.contains("both TCP and TLS"),
        "{error_text}"
    );
}

#[test]
fn residency_is_off_until_it_is_asked_for() {
    assert!(!parse(GOOD).unwrap().residency);
    assert!(parse(&GOOD.replacen("# residency = ", "residency = ", 1)).unwrap().residency);
    assert!(!parse(GOOD).unwrap().strict_residency);
    let strict = parse(&GOOD.replacen("# strict_residency", "strict_residency", 1)).unwrap();
    assert!(strict.residency && strict.strict_residency);
}

#[test]
fn cdrs_are_kept_unless_days_are_given() {
    assert_eq!(parse(GOOD).unwrap().cdr_days, None);
    let with = |days| parse(&GOOD.replacen("# cdr_days = 400", &format!("cdr_days = {days}"), 1));
    assert_eq!(with(90).unwrap().cdr_days, Some(90));
    assert!(with(0).unwrap_err().to_string().contains("cdr_days"));
}
