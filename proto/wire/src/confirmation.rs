//! Decides whether the responses of some transactors confirm a leader (docs/design/reading.md#confirming-reads).

use crate::v1::ConfirmResponse;

/// Finds a leader, and the first responses that make a majority with it. Returns their indexes, that of the leader first.
///
/// The positions of that leader include everything that was committed before the first of the requests was sent.
#[must_use]
pub fn quorum_of(responses: &[ConfirmResponse]) -> Option<Vec<usize>> {
    let mut leaders = (0..responses.len()).filter(|at| !responses[*at].voters.is_empty());
    leaders.find_map(|leader| quorum_with(responses, leader))
}

fn quorum_with(responses: &[ConfirmResponse], leader: usize) -> Option<Vec<usize>> {
    let ConfirmResponse { group, term, voters, .. } = &responses[leader];
    let includes = |quorum: &[usize], id: u64| quorum.iter().any(|at| responses[*at].node_id == id);
    let is_majority = |quorum: &[usize]| {
        voters.iter().all(|set| {
            2 * set.node_ids.iter().filter(|id| includes(quorum, **id)).count() > set.node_ids.len()
        })
    };
    let mut witnesses = responses.iter().enumerate().filter(|(_, other)| {
        (&other.group, &other.term) == (group, term)
            && voters.iter().any(|set| set.node_ids.contains(&other.node_id))
    });
    let mut quorum = vec![leader];
    while !is_majority(&quorum) {
        // A member may have responded at two addresses.
        let (at, _) = witnesses.find(|(_, other)| !includes(&quorum, other.node_id))?;
        quorum.push(at);
    }
    Some(quorum)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::v1::RaftNodeSet;

    fn follower(node_id: u64, term: u64) -> ConfirmResponse {
        ConfirmResponse { node_id, term, ..ConfirmResponse::default() }
    }

    fn leader(node_id: u64, term: u64, voters: &[&[u64]]) -> ConfirmResponse {
        let voters = voters.iter().map(|ids| RaftNodeSet { node_ids: ids.to_vec() }).collect();
        ConfirmResponse { voters, ..follower(node_id, term) }
    }

    #[test]
    fn a_quorum_is_the_leader_and_the_first_voters_of_its_term() {
        assert_eq!(quorum_of(&[leader(1, 5, &[&[1]])]), Some(vec![0]));
        assert_eq!(
            quorum_of(&[follower(3, 5), follower(2, 5), leader(1, 5, &[&[1, 2, 3]])]),
            Some(vec![2, 0])
        );
        assert_eq!(quorum_of(&[follower(2, 5), follower(3, 5)]), None);
        let replaced = [leader(1, 5, &[&[1, 2, 3]]), leader(2, 6, &[&[1, 2, 3]]), follower(3, 6)];
        assert_eq!(quorum_of(&replaced), Some(vec![1, 2]));
    }

    #[test]
    fn other_terms_groups_learners_and_repetitions_do_not_count() {
        let copy = ConfirmResponse { group: "copy".into(), ..follower(2, 5) };
        for other in [follower(2, 4), follower(2, 6), copy, follower(4, 5), follower(1, 5)] {
            assert_eq!(quorum_of(&[leader(1, 5, &[&[1, 2, 3]]), other]), None);
        }
        assert_eq!(quorum_of(&[leader(1, 5, &[&[1, 2, 3, 4]]), follower(2, 5), follower(2, 5)]), None);
        assert_eq!(quorum_of(&[leader(1, 5, &[&[2, 3, 4]]), follower(2, 5)]), None, "the leader is no voter");
    }

    #[test]
    fn a_joint_membership_needs_both_majorities() {
        let mut responses = vec![leader(1, 5, &[&[1, 2, 3], &[1, 4, 5]]), follower(2, 5)];
        assert_eq!(quorum_of(&responses), None);
        responses.push(follower(5, 5));
        assert_eq!(quorum_of(&responses), Some(vec![0, 1, 2]));
    }
}
