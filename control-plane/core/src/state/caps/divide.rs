//! How a cap is divided among POPs.

/// Returns parts that add up to `total`. Wants are met first, the small ones wholly (max-min fairness). Of
/// the rest, one half is spread evenly and the other follows the wants; odd units go to the first.
pub(super) fn divide(total: u32, wants: &[u32]) -> Vec<u32> {
    let count = wants.len() as u64;
    let mut parts: Vec<u64> = wants.iter().map(|want| u64::from(*want)).collect();
    let mut rising: Vec<&mut u64> = parts.iter_mut().rev().collect();
    rising.sort();
    let mut spare = u64::from(total);
    for (part, sharers) in rising.into_iter().zip((1..=count).rev()) {
        *part = (*part).min(spare / sharers);
        spare -= *part;
    }
    let even = spare / 2 / count.max(1);
    let weighted = spare - even * count;
    let weights = parts.iter().sum::<u64>() + count;
    for part in &mut parts {
        let more = even + weighted * (*part + 1) / weights;
        *part += more;
        spare -= more;
    }
    let with_odd = parts.into_iter().zip(0..).map(|(part, at)| part + u64::from(spare > at));
    with_odd.map(|part| u32::try_from(part).unwrap_or(total)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cap_goes_where_it_is_wanted_and_nothing_is_left_over() {
        assert_eq!(divide(30, &[0, 0, 0]), [10, 10, 10]);
        assert_eq!(divide(30, &[0, 500, 0]), [0, 30, 0]);
        assert_eq!(divide(30, &[500, 4, 40]), [13, 4, 13]);
        assert_eq!(divide(30, &[12, 0, 0]), [23, 4, 3]);
        assert_eq!(divide(1, &[1, 1, 1]), [1, 0, 0]);
        assert_eq!(divide(u32::MAX, &[u32::MAX, 0]), [u32::MAX, 0]);
        assert!(divide(5, &[]).is_empty());
    }
}
