//! Which releases may run beside this one.

/// The oldest release whose nodes this version can work with.
pub const OLDEST_PEER: &str = "0.4.0";

fn major_and_minor(version: &str) -> Option<(u32, u32)> {
    let mut parts = version.split('.');
    Some((parts.next()?.parse().ok()?, parts.next()?.parse().ok()?))
}

/// Lists those of the nodes, given by name and version, that are too old. An unknown version is not.
pub fn list_too_old<'a>(nodes: impl Iterator<Item = (&'a String, &'a String)>) -> Option<String> {
    let oldest = major_and_minor(OLDEST_PEER)?;
    let old = nodes.filter(|(_, version)| major_and_minor(version).is_some_and(|it| it < oldest));
    let old: Vec<_> = old.map(|(name, version)| format!("{name} ({version})")).collect();
    (!old.is_empty()).then(|| old.join(", "))
}
