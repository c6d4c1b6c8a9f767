//! Writes derived keys into a configuration file, and keeps its comments, its other keys and the operator's edits.

use std::net::{IpAddr, SocketAddr};

use anyhow::{Context as _, Result};
use toml::Value;
use toml_edit::{DocumentMut, Item, TableLike};

use super::keys::Key;

/// The address in this node's entry of `[[members]]`. A node that has joined has no such entry.
pub(super) const OWN_MEMBER: &str = "members.address";

const PARTNER_HEADER: &str = "# `meshctl up` copies this file from pop-node.toml, except for [overlay], [admin] and [tls].\n";

pub(crate) struct Update {
    pub(crate) text: String,
    /// Such as `media.address = "10.0.0.6"`.
    pub(crate) changes: Vec<String>,
    /// The same for keys that should change, but keep the operator's value.
    pub(crate) conflicts: Vec<String>,
}

/// `earlier` has the keys from which `text` may have been written. A value that is none of those is the
/// operator's, and only its address changes; a key that was removed stays so. Without `earlier`, every value is replaced.
pub(crate) fn update(text: &str, keys: &[Key], earlier: &[Vec<Key>]) -> Result<Update> {
    let mut document: DocumentMut = text.parse()?;
    let mut changes = Vec::new();
    let mut conflicts = Vec::new();
    for key in keys {
        let Some((table, name)) = locate(&mut document, key.path) else { continue };
        let current = table.get(name).and_then(|item| item.clone().into_value().ok());
        let current = current.as_ref().map(plain).transpose()?;
        let olds: Vec<&Key> = earlier.iter().flatten().filter(|old| old.path == key.path).collect();
        let current = current.or_else(|| olds.iter().find(|old| old.is_default)?.value.clone());
        // Earlier settings without this role had no such key, so nobody has removed it.
        let is_new = current.is_none() && olds.len() < earlier.len();
        let is_derived = is_new
            || is_same(&current, &key.value)
            || olds.is_empty()
            || olds.iter().any(|old| {
                is_same(&old.value, &current) || old.former.is_some() && old.former == current
            });
        let follow = |edited| olds.iter().fold(edited, |value, old| readdress(value, old, key));
        let wanted = if is_derived { key.value.clone() } else { current.clone().map(follow) };
        if !is_derived && wanted == current && olds.iter().any(|old| old.value != key.value) {
            conflicts.push(describe(key.path, key.value.as_ref()));
        }
        if !is_same(&wanted, &current) {
            changes.push(describe(key.path, wanted.as_ref()));
            set(table, name, wanted)?;
        }
    }
    // An empty table would still enable its feature.
    let is_ours = |name: &str| keys.iter().any(|key| key.path.split('.').next() == Some(name));
    document.retain(|name, item| {
        !(is_ours(name) && item.as_table_like().is_some_and(TableLike::is_empty))
    });
    let text = if changes.is_empty() { text.to_owned() } else { document.to_string() };
    Ok(Update { text, changes, conflicts })
}

/// The order of a list does not count, because `init` sorts the control nodes in another way.
fn is_same(one: &Option<Value>, other: &Option<Value>) -> bool {
    match (one, other) {
        (Some(Value::Array(one)), Some(Value::Array(other))) => {
            one.iter().all(|it| other.contains(it)) && other.iter().all(|it| one.contains(it))
        }
        _ => one == other,
    }
}

/// Returns the first POP's file without what only one POP can have, so that a further member signs, screens and
/// exports calls as that does.
pub(crate) fn for_member(first: &str, id: &str) -> Result<String> {
    let mut document: DocumentMut = first.parse()?;
    document.retain(|table, _| !["apps", "phones", "inherit", "bgp"].contains(&table));
    let own = [
        ("pop", ["heir", "web_url"]),
        ("sip", ["certificate", "listen"]),
        ("limits", ["max_calls", "max_cost"]),
    ];
    for (table, names) in own {
        let Some(table) = document.get_mut(table).and_then(Item::as_table_like_mut) else {
            continue;
        };
        names.into_iter().for_each(|name| drop(table.remove(name)));
    }
    let (table, name) = locate(&mut document, "pop.id").context("[pop] is no table")?;
    set(table, name, Some(id.into()))?;
    Ok(document.to_string())
}

/// Returns the first POP's file with the identity of its partner on the same host, and that one's place in the mesh.
/// A partner that differed in anything else would treat the calls differently after a move.
pub(crate) fn for_partner(first: &str, own: &str) -> Result<String> {
    let [mut file, own]: [toml::Table; 2] = [first.parse()?, own.parse()?];
    file.retain(|table, _| !["apps", "bgp"].contains(&table));
    let keep = |table: &mut toml::Table, own: &toml::Table, names: &[&str]| {
        table.retain(|name, _| !names.contains(&name));
        table.extend(own.clone().into_iter().filter(|(name, _)| names.contains(&name.as_str())));
    };
    keep(&mut file, &own, &["overlay", "admin", "tls"]);
    let pop = file.get_mut("pop").and_then(Value::as_table_mut);
    let both = pop.zip(own.get("pop").and_then(Value::as_table));
    let (pop, own) = both.context("[pop] is no table")?;
    keep(pop, own, &["id", "partner", "data_dir", "web_url"]);
    Ok(format!("{PARTNER_HEADER}{file}"))
}

/// Returns the desk.toml of a new installation with the strict keys that nodes before 0.5.0 cannot serve. They are
/// not derived, so a copy for a further or restored instance keeps what the installation has.
pub(crate) fn for_first_desk(initial: &str) -> Result<String> {
    let mut document: DocumentMut = initial.parse()?;
    for path in ["mesh.require_pop_signature", "mesh.encrypt_answers"] {
        let (table, name) = locate(&mut document, path).context("[mesh] is no table")?;
        set(table, name, Some(true.into()))?;
    }
    Ok(document.to_string())
}

/// Returns the table of a key, which is created if necessary, and the key's name in it.
fn locate<'a>(
    document: &'a mut DocumentMut,
    path: &'static str,
) -> Option<(&'a mut dyn TableLike, &'static str)> {
    let Some((table, name)) = path.split_once('.') else {
        return Some((document.as_table_mut(), path));
    };
    if path == OWN_MEMBER {
        let id = document.get("node")?.get("id")?.as_integer();
        let mut members = document.get_mut(table)?.as_array_of_tables_mut()?.iter_mut();
        return Some((members.find(|it| it.get("id").and_then(Item::as_integer) == id)?, name));
    }
    Some((document.entry(table).or_insert_with(toml_edit::table).as_table_like_mut()?, name))
}

fn plain(value: &toml_edit::Value) -> Result<Value> {
    Ok(value.clone().decorated("", "").to_string().parse()?)
}

fn set(table: &mut dyn TableLike, name: &str, value: Option<Value>) -> Result<()> {
    let Some(value) = value else {
        table.remove(name);
        return Ok(());
    };
    let mut new: toml_edit::Value = value.to_string().parse().context(name.to_owned())?;
    if let Some(old) = table.get_mut(name).and_then(Item::as_value_mut) {
        *new.decor_mut() = old.decor().clone();
        *old = new;
    } else {
        // The operator can add to `[[tables]]`, but not to an inline array of them.
        let item = Item::Value(new).into_array_of_tables().map(Item::ArrayOfTables);
        table.insert(name, item.unwrap_or_else(|item| item));
    }
    Ok(())
}

/// Replaces the old key's address with the new one's, in values such as `tls:10.0.0.5:5061`.
fn readdress(value: Value, old: &Key, new: &Key) -> Value {
    let Some((from, to)) = old.address.zip(new.address) else { return value };
    match value {
        Value::Array(all) => {
            all.into_iter().map(|one| readdress(one, old, new)).collect::<Vec<_>>().into()
        }
        Value::String(text) => readdress_text(&text, from, to).unwrap_or(text).into(),
        other => other,
    }
}

fn readdress_text(text: &str, from: IpAddr, to: IpAddr) -> Option<String> {
    if text.parse() == Ok(from) {
        return Some(to.to_string());
    }
    let scheme = ["udp:", "tcp:", "tls:", "wss:"].into_iter().find(|it| text.starts_with(it));
    let scheme = scheme.unwrap_or_default();
    let address: SocketAddr = text.strip_prefix(scheme)?.parse().ok()?;
    (address.ip() == from).then(|| format!("{scheme}{}", SocketAddr::new(to, address.port())))
}

fn describe(path: &str, value: Option<&Value>) -> String {
    value.map_or_else(|| format!("no {path}"), |value| format!("{path} = {value}"))
}

#[cfg(test)]
mod tests {
    use mesh_host::lax::Program;

    use super::*;
    use crate::config::{Certificate, Host, Port, Role};

    #[test]
    fn a_member_starts_with_the_options_of_the_first_pop() {
        let first =
            "[pop]\nid = 'a'\nheir = 'b'\nresidency = true\n[apps]\n[[outbox]]\nurl = 'u'\n";
        let expected = "[pop]\nid = \"a-2\"\nresidency = true\n[[outbox]]\nurl = 'u'\n";
        assert_eq!(for_member(first, "a-2").unwrap(), expected);
    }

    #[test]
    fn a_partner_has_the_first_pops_listeners_and_edits_but_its_own_place_in_the_mesh() {
        let mut host = Host::example();
        host.settings.partner = true;
        let first = written(&host, Role::Pop).replace("\"ws:", "\"udp:10.0.0.5:5070\", \"ws:");
        let own = written(&host, Role::PARTNER);
        let text = for_partner(&first, &own).unwrap();
        assert_eq!(for_partner(&first, &text).unwrap(), text);
        let [first, partner] = [first, text].map(|text| text.parse::<toml::Table>().unwrap());
        for table in ["sip", "phones", "media"] {
            assert_eq!(first[table], partner[table]);
        }
        assert!(!partner.contains_key("apps") && partner["pop"].get("web_url").is_none());
        assert_eq!(first["pop"]["partner"].as_str(), Some("host1-2"));
        assert_eq!(partner["pop"]["partner"].as_str(), Some("host1"));
        assert_eq!(partner["pop"]["site"].as_str(), Some("host1"));
        assert_eq!(partner["overlay"]["advertise"].as_str(), Some("203.0.113.5:4602"));
    }

    #[test]
    fn only_calls_move_to_a_floating_address_and_they_move_back() {
        let old = Host::example();
        let mut new = old.clone();
        let floating = crate::config::Floating::parse("aws:203.0.113.50").unwrap();
        let local = Some([10, 0, 0, 50].into());
        new.settings.floating = Some(crate::config::Floating { local, ..floating });
        let text = change(&written(&old, Role::Pop), Role::Pop, &old, &new).text;
        for part in ["udp:10.0.0.50:5060", "advertise = \"203.0.113.50\"", "203.0.113.5:4433"] {
            assert!(text.contains(part), "{text}");
        }
        assert_eq!(change(&text, Role::Pop, &new, &old).text, written(&old, Role::Pop));
    }

    fn written(host: &Host, role: Role) -> String {
        let first = "[node]\nid = 1\n[[members]]\nid = 2\n[[members]]\nid = 1\n";
        let first = if role == Role::Control { first } else { "" };
        update(first, &host.keys(Some(role)), &[]).unwrap().text
    }

    #[test]
    fn only_a_new_file_gets_the_key_of_voicemail() {
        let host = Host::example();
        let new = written(&host, Role::Pop);
        let line = new.lines().find(|line| line.starts_with("callback_key")).unwrap();
        let old = new.replace(line, "");
        assert_eq!(change(&old, Role::Pop, &host, &host).text, old);
    }

    fn change(text: &str, role: Role, old: &Host, new: &Host) -> Update {
        update(text, &new.keys(Some(role)), &[old.keys(Some(role))]).unwrap()
    }

    #[test]
    fn a_new_desk_requires_the_signatures_of_nodes_and_an_older_one_keeps_its_setting() {
        let host = Host::example();
        let strict = "require_node_signature = true\n";
        let new = written(&host, Role::Desk);
        assert!(new.contains(strict), "{new}");
        let older = new.replace(strict, "");
        assert_eq!(change(&older, Role::Desk, &host, &host).text, older);
    }

    #[test]
    fn no_new_file_has_a_lax_setting_and_a_copy_of_an_older_one_gets_no_key_that_needs_an_upgrade()
    {
        let host = Host::example();
        let copy = |text: &str| update(text, &host.keys(Some(Role::Desk)), &[]).unwrap().text;
        for (program, text) in [
            (Program::Pop, written(&host, Role::Pop)),
            (Program::Control, written(&host, Role::Control)),
            (Program::Gateway, written(&host, Role::Gateway)),
            (Program::Proxy, written(&host, Role::Proxy)),
            (Program::Desk, copy(&for_first_desk("").unwrap())),
        ] {
            assert!(program.find_lax(&text).is_empty(), "{text}");
        }
        assert_eq!(Program::Desk.find_lax(&copy("")).len(), 2);
    }

    #[test]
    fn no_old_address_stays_in_any_file_and_nat_can_come_and_go() {
        let old = Host::example();
        for public in [None, Some([198, 51, 100, 7].into())] {
            let mut new = old.clone();
            new.settings.address = [10, 0, 0, 50].into();
            new.settings.public = public;
            for role in Role::ALL {
                let moved = change(&written(&old, role), role, &old, &new);
                assert_eq!(moved.text, written(&new, role));
                assert!(moved.conflicts.is_empty());
                assert!(change(&moved.text, role, &new, &new).changes.is_empty());
                let back = change(&moved.text, role, &new, &old).text;
                assert_eq!(back.parse::<toml::Table>(), written(&old, role).parse());
            }
        }
    }

    #[test]
    fn edits_and_comments_stay_and_follow_the_address() {
        let old = Host::example();
        let mut new = old.clone();
        new.settings.address = [10, 0, 0, 6].into();
        new.settings.ports.insert(Port::Media, 30_000);
        let text = written(&old, Role::Pop)
            .replace(
                "\"tcp:10.0.0.5:5060\", \"tls:10.0.0.5:5061\"]",
                "\"tls:10.0.0.5:5061\", \"udp:10.0.0.55:5060\"] # mine",
            )
            .replace("ports = \"20000-29999\"", "shared_port = 40000")
            + "\n[limits]\nmax_calls = 5\n";
        let Update { text, conflicts, .. } = change(&text, Role::Pop, &old, &new);
        let listen = r#"["udp:10.0.0.6:5060", "tls:10.0.0.6:5061", "udp:10.0.0.55:5060"] # mine"#;
        for kept in [listen, "shared_port = 40000", "max_calls = 5"] {
            assert!(text.contains(kept), "{text}");
        }
        assert!(!text.contains("ports ="), "{text}");
        assert_eq!(conflicts, ["media.ports = \"30000-39999\""]);
    }

    #[test]
    fn the_files_of_init_stay_as_they_are_until_the_address_changes() {
        let mut old = Host { settings: crate::config::Settings::sip_only(), ..Host::example() };
        old.settings.address = [10, 0, 0, 5].into();
        let mut new = old.clone();
        new.settings.address = [10, 0, 0, 6].into();
        let pop = written(&old, Role::Pop) + &mesh_identity::first::phones(old.settings.address);
        let control = written(&old, Role::Control).replacen("address = \"10.0.0.5:7000\"\n", "", 1);
        for (role, text) in [(Role::Pop, pop + "[apps]\n"), (Role::Control, control)] {
            assert!(change(&text, role, &old, &old).changes.is_empty());
            let moved = change(&text, role, &old, &new);
            assert!(
                moved.conflicts.is_empty() && !moved.text.contains("10.0.0.5"),
                "{}",
                moved.text
            );
            assert_eq!(moved.text.contains("[apps]"), role == Role::Pop);
        }
    }

    #[test]
    fn sip_over_tls_comes_and_goes_and_leaves_the_operators_certificate() {
        let on = Host::example();
        let mut off = on.clone();
        off.settings.sip_tls = false;
        let plain = written(&off, Role::Pop);
        let text = change(&plain, Role::Pop, &off, &on).text;
        assert!(text.contains("tls:10.0.0.5:5061") && text.contains("\n[[sip.certificate]]\n"));
        assert!(change(&text, Role::Pop, &on, &on).changes.is_empty());
        assert_eq!(change(&text, Role::Pop, &on, &off).text, plain);

        let own = "\n[[sip.certificate]]\ncert = '/own.pem' # mine\nkey = '/own.key'\n";
        let Update { text: kept, conflicts, .. } = change(&(plain + own), Role::Pop, &off, &on);
        assert!(kept.ends_with(own) && conflicts.len() == 1, "{kept}");
        assert!(change(&(text + own), Role::Pop, &on, &on).changes.is_empty());
    }

    #[test]
    fn the_proxy_of_an_earlier_release_gains_ipv6() {
        let host = Host::example();
        let new = written(&host, Role::Proxy);
        assert!(new.contains("[::]:443") && new.contains("[::]:80"), "{new}");
        assert_eq!(change(&new.replace("[::]", "0.0.0.0"), Role::Proxy, &host, &host).text, new);
        assert!(
            change(&new.replace("[::]", "10.0.0.5"), Role::Proxy, &host, &host).changes.is_empty()
        );
    }

    #[test]
    fn a_control_node_that_becomes_a_signer_gets_its_keys() {
        let new = Host::example();
        let mut old = new.clone();
        old.settings.roles.remove(&Role::Signer);
        let keys = |host: &Host| host.keys(Some(Role::Control));
        let text = written(&old, Role::Control);
        let text = update(&text, &keys(&new), &[keys(&old), keys(&new)]).unwrap().text;
        assert_eq!(text.parse::<toml::Table>(), written(&new, Role::Control).parse());
    }

    #[test]
    fn another_source_of_certificates_leaves_no_empty_table() {
        let old = Host::example();
        let mut new = old.clone();
        new.settings.certificate = Certificate::Proxy { networks: vec!["127.0.0.1/32".into()] };
        let text = change(&written(&old, Role::Proxy), Role::Proxy, &old, &new).text;
        assert!(!text.contains("[acme]") && !text.contains("[tls]"), "{text}");
        assert!(text.starts_with("listen = \"127.0.0.1:8000\"\nnames"), "{text}");
    }
}
