//! The regions of the control plane's voters. Without a quorum, no POP is fenced and no call fails over.

use std::collections::BTreeMap;

use anyhow::Result;
use proto::control::cluster_client::ClusterClient;
use proto::control::{ListMembersRequest, MemberRole};

use crate::mesh::Mesh;
use crate::table::or_dash;

/// How many are in each region.
pub(crate) type Voters = BTreeMap<String, usize>;

pub async fn voters(mesh: &Mesh) -> Result<Voters> {
    let ask = async |channel, request| ClusterClient::new(channel).list_members(request).await;
    let members = mesh.call(ListMembersRequest::default(), ask).await?.members;
    let mut voters = Voters::new();
    for member in members.into_iter().filter(|member| member.role() == MemberRole::Voter) {
        *voters.entry(member.region).or_default() += 1;
    }
    Ok(voters)
}

/// Returns a warning if losing this region would leave no quorum.
pub fn too_few_without(region: &str, voters: &Voters) -> Option<String> {
    let all = voters.values().sum::<usize>();
    let there = voters.get(region).copied()?;
    if (all - there) * 2 > all {
        return None;
    }
    let place = |(region, count): (&String, &usize)| format!("{count} in {}", or_dash(region));
    let places: Vec<String> = voters.iter().map(place).collect();
    Some(format!(
        "The control plane would have no majority left ({there} of {all} voters are there: {}), so no POP would be \
         given up, and nobody would take its calls over.",
        places.join(", ")
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_region_is_missed_if_the_others_are_no_majority() {
        let voters = |counts: &[(&str, usize)]| -> Voters {
            counts.iter().map(|(region, count)| ((*region).to_owned(), *count)).collect()
        };
        let spread = voters(&[("eu", 1), ("us", 1), ("ap", 1)]);
        assert_eq!(too_few_without("eu", &spread), None);
        let heavy = voters(&[("eu", 2), ("us", 1)]);
        let message = too_few_without("eu", &heavy).unwrap();
        assert!(message.contains("2 of 3 voters are there: 2 in eu, 1 in us"), "{message}");
        assert_eq!(too_few_without("us", &heavy), None);
        assert_eq!(too_few_without("ap", &heavy), None, "it has none");
        assert!(too_few_without("us", &voters(&[("eu", 1), ("us", 1)])).is_some(), "half is none");
    }
}
