//! Suggestions for mistyped names.

/// Returns the known name that is most like a word, if it is close enough to be meant.
pub fn nearest<'a>(word: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let word = word.to_lowercase();
    let distance_max = (word.len() / 3).max(1);
    let close = known.into_iter().filter(|name| name.len().abs_diff(word.len()) <= distance_max);
    let ranked = close.map(|name| (strsim::osa_distance(&word, &name.to_lowercase()), name));
    ranked.min().filter(|(distance, _)| *distance <= distance_max).map(|(_, name)| name)
}

/// Returns the fix for an unknown name: `did you mean "NAME"?`, or else `otherwise`.
pub fn suggest<'a>(
    word: &str,
    known: impl IntoIterator<Item = &'a str>,
    otherwise: &str,
) -> String {
    nearest(word, known).map_or_else(|| otherwise.into(), |name| format!("did you mean {name:?}?"))
}
