//! Who may do what: roles, bindings, and the decision.
//!
//! A role grants verbs on patterns of resources; a binding gives a role to principals. What no
//! binding grants is denied. The decision depends on the replicated tables and its arguments
//! alone, so that every node comes to the same one at the same revision.
//!
//! Deliberately left out: which request needs what (the API's table), and "deny" rules. Rights only add up,
//! so the order of rules never matters.

use std::collections::BTreeMap;
use std::fmt;

use proto::control::{Binding, Grant, Role};
use proto::revoked::Revoked;

pub const VERBS: &[(&str, &str)] = &[
    ("allocate", "reserve numbers and give them to a tenant"),
    ("delete", "take something out"),
    ("grant", "change roles and bindings, make join tokens, revoke certificates"),
    ("import", "add numbers to the inventory"),
    ("operate", "change members, take snapshots and backups"),
    ("read", "get and list, passwords left out"),
    ("register", "enter a POP and send its heartbeats"),
    ("release", "take numbers back"),
    ("reveal", "read the passwords of trunks and the values of their header rules"),
    ("transfer", "move numbers between tenants or carriers, suspend and block them"),
    ("watch", "follow all changes, passwords of trunks included"),
    ("write", "create or change"),
];

/// The role that may do everything. Its last binding cannot be removed.
pub const ADMIN: &str = "admin";

/// A role that comes with the software has an id, a purpose and pairs of verbs and resources.
type BuiltIn =
    (&'static str, &'static str, &'static [(&'static [&'static str], &'static [&'static str])]);

const INVENTORY: &[&str] = &[
    "compliance/*",
    "numbers/*",
    "pools/*",
    "pops/*",
    "porting/*",
    "routes/*",
    "tenants/*",
    "trunks/*",
];

const BUILT_IN: &[BuiltIn] = &[
    (ADMIN, "everything", &[(&["*"], &["*"])]),
    (
        "control",
        "control nodes among themselves",
        &[(&["read"], &["cluster/*"]), (&["watch"], &["changes"])],
    ),
    (
        "operator",
        "daily work; not roles, members or certificates",
        &[
            (
                &[
                    "allocate", "delete", "import", "read", "register", "release", "reveal",
                    "transfer", "write",
                ],
                INVENTORY,
            ),
            (&["read"], &["audit/*", "cluster/*"]),
            (&["watch"], &["changes"]),
            (&["delete", "read", "reveal", "write"], &["apps/*", "calls/*", "domains/*"]),
            (&["delete", "read", "write"], &["caps/*"]),
        ],
    ),
    (
        "pop",
        "what a POP does for itself",
        &[
            (&["register"], &["pops/{name}"]),
            (&["read"], &["cluster/*", "numbers/*", "pops/*", "routes/*", "trunks/*"]),
            (&["watch"], &["changes"]),
        ],
    ),
    (
        "tenant-service",
        "a program that manages the numbers of one tenant",
        &[
            (&["allocate", "read", "release"], &["tenants/{tenant}", "tenants/{tenant}/*"]),
            (&["allocate", "release"], &["numbers/*", "pools/*"]),
            (&["read", "write"], &["calls/{tenant}"]),
        ],
    ),
    (
        "viewer",
        "looks, changes nothing, sees no passwords",
        &[
            (&["read"], INVENTORY),
            (&["read"], &["cluster/*"]),
            (&["read"], &["apps/*", "domains/*"]),
            (&["read"], &["caps/*"]),
        ],
    ),
];

/// Bindings that exist until somebody removes them, so that whoever holds the mesh's CA can create the first
/// operator.
pub(crate) const BOOTSTRAP: &[(&str, &str)] =
    &[("control/*", "control"), ("operator/*", ADMIN), ("pop/*", "pop")];

pub fn is_built_in(role_id: &str) -> bool {
    BUILT_IN.iter().any(|(id, ..)| *id == role_id)
}

pub(crate) fn is_bootstrap(binding: &Binding) -> bool {
    let key = (binding.principal.as_str(), binding.role_id.as_str());
    binding.tenant.is_empty() && BOOTSTRAP.contains(&key)
}

fn built_in_roles() -> impl Iterator<Item = Role> {
    let words = |list: &[&str]| list.iter().map(|&word| word.to_owned()).collect();
    BUILT_IN.iter().map(move |(id, description, grants)| Role {
        role_id: (*id).into(),
        grants: grants
            .iter()
            .map(|(verbs, on)| Grant { verbs: words(verbs), resources: words(on) })
            .collect(),
        description: (*description).into(),
        built_in: true,
    })
}

/// A binding is keyed by principal, role and tenant.
type Key = (String, String, String);

fn key(binding: &Binding) -> Key {
    (binding.principal.clone(), binding.role_id.clone(), binding.tenant.clone())
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Policy {
    roles: BTreeMap<String, GrantList>,
    /// Bindings sort by principal pattern, so that a caller's own are found without looking at all.
    bindings: BTreeMap<Key, bool>,
    pub(crate) revoked: Revoked,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct GrantList {
    grants: Vec<(Vec<String>, Vec<String>)>,
    description: String,
    built_in: bool,
}

impl Default for Policy {
    fn default() -> Self {
        let mut policy =
            Self { roles: BTreeMap::new(), bindings: BTreeMap::new(), revoked: Revoked::default() };
        built_in_roles().for_each(|role| policy.put_role(&role));
        for (principal, role_id) in BOOTSTRAP {
            let key = ((*principal).into(), (*role_id).into(), String::new());
            policy.bindings.insert(key, true);
        }
        policy
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AccessGrant<'a> {
    pub principal: &'a str,
    pub role_id: &'a str,
    pub pattern: &'a str,
}

impl fmt::Display for AccessGrant<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { principal, role_id, pattern } = self;
        write!(
            f,
            "\"{principal}\" is bound to role \"{role_id}\", which grants it on \"{pattern}\""
        )?;
        if (*principal, *role_id) == ("operator/*", ADMIN) {
            f.write_str(
                "; so every operator's certificate is an administrator: bind operators by name, \
                 then run meshctl roles unbind 'operator/*' admin",
            )?;
        }
        Ok(())
    }
}

impl Policy {
    /// Returns the certificates that have no rights, whatever their names are bound to.
    pub fn revoked(&self) -> &Revoked {
        &self.revoked
    }

    pub(crate) fn put_role(&mut self, role: &Role) {
        let grants = role.grants.iter().map(|g| (g.verbs.clone(), g.resources.clone()));
        let list = GrantList {
            grants: grants.collect(),
            description: role.description.clone(),
            built_in: is_built_in(&role.role_id),
        };
        self.roles.insert(role.role_id.clone(), list);
    }

    pub(crate) fn delete_role(&mut self, role_id: &str) {
        self.roles.remove(role_id);
    }

    pub(crate) fn bind(&mut self, binding: &Binding) {
        self.bindings.insert(key(binding), is_bootstrap(binding));
    }

    pub(crate) fn unbind(&mut self, binding: &Binding) {
        self.bindings.remove(&key(binding));
    }

    pub(crate) fn is_bound(&self, binding: &Binding) -> bool {
        self.bindings.contains_key(&key(binding))
    }

    pub(crate) fn has_role(&self, role_id: &str) -> bool {
        self.roles.contains_key(role_id)
    }

    pub(crate) fn bindings_of(&self, role_id: &str) -> usize {
        self.bindings.keys().filter(|(_, role, _)| role == role_id).count()
    }

    pub(crate) fn sizes(&self) -> (usize, usize) {
        (self.roles.len(), self.bindings.len())
    }

    pub fn roles(&self) -> impl Iterator<Item = Role> + '_ {
        self.roles.iter().map(|(id, list)| Role {
            role_id: id.clone(),
            grants: list
                .grants
                .iter()
                .map(|(verbs, on)| Grant { verbs: verbs.clone(), resources: on.clone() })
                .collect(),
            description: list.description.clone(),
            built_in: list.built_in,
        })
    }

    pub fn bindings(&self) -> impl Iterator<Item = Binding> + '_ {
        self.bindings.iter().map(|((principal, role_id, tenant), built_in)| Binding {
            principal: principal.clone(),
            role_id: role_id.clone(),
            tenant: tenant.clone(),
            built_in: *built_in,
        })
    }

    /// Tells whether the principal has this verb on any resource.
    pub fn has_verb(&self, principal: &str, verb: &str) -> bool {
        self.granted(principal, verb).next().is_some()
    }

    /// Tells whether every resource is open to this verb of this principal, so that none need be named.
    pub fn is_unlimited(&self, principal: &str, verb: &str) -> bool {
        self.granted(principal, verb).any(|(_, _, pattern, _)| pattern == "*")
    }

    /// Tells whether the principal has this verb on behalf of some tenants, and not of all.
    pub fn is_confined(&self, principal: &str, verb: &str) -> bool {
        let names_one =
            |pattern: &str, tenant: &str| !tenant.is_empty() || pattern.starts_with("tenants/");
        self.granted(principal, verb).any(|(_, _, pattern, tenant)| names_one(pattern, tenant))
            && self.check(principal, verb, "tenants/*").is_none()
    }

    pub fn check(&self, principal: &str, verb: &str, resource: &str) -> Option<AccessGrant<'_>> {
        let name = principal.rsplit('/').next().unwrap_or_default();
        let found = self
            .granted(principal, verb)
            .find(|(_, _, pattern, tenant)| matches(pattern, resource, name, tenant));
        found.map(|(principal, role_id, pattern, _)| AccessGrant { principal, role_id, pattern })
    }

    /// Yields (principal pattern, role, resource pattern, tenant) for each grant of this verb.
    fn granted<'a>(
        &'a self,
        principal: &str,
        verb: &str,
    ) -> impl Iterator<Item = (&'a str, &'a str, &'a str, &'a str)> {
        let kind = principal.split('/').next().unwrap_or_default();
        let any = format!("{kind}/*");
        let of = |principal: &str| {
            let from = (principal.to_owned(), String::new(), String::new());
            let own = principal.to_owned();
            self.bindings.range(from..).map(|(key, _)| key).take_while(move |k| k.0 == own)
        };
        let verb = verb.to_owned();
        of(principal).chain(of(&any)).chain(of("*")).flat_map(move |(bound, role_id, tenant)| {
            let grants = self.roles.get(role_id).map(|role| role.grants.as_slice());
            let verb = verb.clone();
            grants
                .unwrap_or_default()
                .iter()
                .filter(move |(verbs, _)| verbs.iter().any(|v| v == "*" || *v == verb))
                .flat_map(|(_, resources)| resources)
                .map(move |p| (bound.as_str(), role_id.as_str(), p.as_str(), tenant.as_str()))
        })
    }
}

/// Compares segment by segment. An empty {tenant} matches nothing: a binding without one opens no tenant.
fn matches(pattern: &str, resource: &str, name: &str, tenant: &str) -> bool {
    let mut wanted = pattern.split('/').peekable();
    let mut given = resource.split('/');
    while let Some(segment) = wanted.next() {
        if segment == "*" && wanted.peek().is_none() {
            return true;
        }
        let Some(part) = given.next() else { return false };
        let fits = match segment {
            "*" => true,
            "{tenant}" => !tenant.is_empty() && part == tenant,
            "{name}" => part == name,
            literal => part == literal,
        };
        if !fits {
            return false;
        }
    }
    given.next().is_none()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn role(id: &str, verbs: &[&str], resources: &[&str]) -> Role {
        let words = |list: &[&str]| list.iter().map(|&w| w.to_owned()).collect();
        let grants = vec![Grant { verbs: words(verbs), resources: words(resources) }];
        Role { role_id: id.into(), grants, ..Role::default() }
    }

    fn binding(principal: &str, role_id: &str, tenant: &str) -> Binding {
        let principal = principal.into();
        let role_id = role_id.into();
        Binding { principal, role_id, tenant: tenant.into(), ..Binding::default() }
    }

    #[test]
    fn patterns_match_whole_segments() {
        for (pattern, resource, expected) in [
            ("*", "numbers/de/4930", true),
            ("numbers/*", "numbers/de/4930", true),
            ("numbers/de/*", "numbers/de/4930", true),
            ("numbers/de/*", "numbers/de", true),
            ("numbers/de/*", "numbers/denmark/45", false),
            ("numbers/*/4930", "numbers/de/4930", true),
            ("numbers/*/4930", "numbers/de/4931", false),
            ("trunks/a", "trunks/a", true),
            ("trunks/a", "trunks/ab", false),
            ("trunks/a", "trunks/a/b", false),
            ("trunks/a", "trunks", false),
            ("tenants/{tenant}/*", "tenants/acme/numbers", true),
            ("tenants/{tenant}/*", "tenants/other", false),
            ("pops/{name}", "pops/portal", true),
            ("", "", true),
            ("", "trunks", false),
        ] {
            assert_eq!(
                matches(pattern, resource, "portal", "acme"),
                expected,
                "{pattern} {resource}"
            );
        }
        assert!(!matches("tenants/{tenant}", "tenants/", "x", ""), "no tenant opens no tenant");
    }

    #[test]
    fn nothing_is_allowed_that_is_not_granted() {
        let mut policy = Policy::default();
        assert!(policy.check("operator/anna", "grant", "roles/x").is_some(), "bootstrap");
        assert!(policy.check("service/portal", "read", "trunks/a").is_none());
        assert!(policy.check("", "read", "trunks/a").is_none());
        assert!(policy.check("operator/*", "read", "trunks/a").is_some());
        policy.put_role(&role("german", &["allocate", "read"], &["numbers/de/*"]));
        policy.bind(&binding("service/portal", "german", ""));
        assert!(policy.check("service/portal", "read", "numbers/de/4930").is_some());
        assert!(policy.check("service/portal", "read", "numbers/fr/331").is_none());
        assert!(policy.check("service/portal", "release", "numbers/de/4930").is_none());
        assert!(policy.check("service/portal2", "read", "numbers/de/4930").is_none());
        policy.unbind(&binding("service/portal", "german", ""));
        assert!(policy.check("service/portal", "read", "numbers/de/4930").is_none());
    }

    #[test]
    fn a_pop_speaks_for_itself_and_a_tenants_program_for_its_tenant() {
        let mut policy = Policy::default();
        assert!(policy.check("pop/fra1", "register", "pops/fra1").is_some());
        assert!(policy.check("pop/fra1", "register", "pops/sin1").is_none());
        assert!(policy.check("pop/fra1", "write", "trunks/a").is_none());
        policy.bind(&binding("service/portal", "tenant-service", "acme"));
        let allowed = |verb, on| policy.check("service/portal", verb, on).is_some();
        assert!(allowed("allocate", "tenants/acme") && allowed("allocate", "numbers/de/4930"));
        assert!(!allowed("allocate", "tenants/other") && !allowed("read", "numbers/de/4930"));
        assert!(!policy.is_unlimited("service/portal", "allocate"));
        assert!(policy.is_unlimited("operator/anna", "allocate"));
    }

    #[test]
    fn the_built_in_roles_use_known_verbs() {
        assert!(VERBS.is_sorted());
        for role in built_in_roles() {
            for verb in role.grants.iter().flat_map(|grant| &grant.verbs) {
                assert!(verb == "*" || VERBS.iter().any(|(v, _)| v == verb), "{verb}");
            }
        }
        for (_, role_id) in BOOTSTRAP {
            assert!(is_built_in(role_id), "{role_id}");
        }
    }
}
