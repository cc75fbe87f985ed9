//! Membership tests under load: bootstrap, data loss, and replacing, adding and removing members.

use super::*;

/// Longer than a leader's patience with its followers.
const SILENCE: Duration = Duration::from_secs(1);

impl Cluster {
    fn admin(&self, id: usize) -> AdminServiceClient<Channel> {
        AdminServiceClient::new(self.channel(id))
    }

    fn empty(&self, id: usize) {
        std::fs::remove_dir_all(self.dir.path().join(format!("data-{id}"))).unwrap();
    }

    /// Puts `settings` in place of the list of members in a configuration.
    fn replace_members(&self, id: usize, settings: &str) {
        self.reconfigure(id, |text| {
            let (before, rest) = text.split_once("members = [").unwrap();
            format!("{before}{settings}{}", rest.split_once(']').unwrap().1)
        });
    }

    fn join_through_first(&self, id: usize) {
        self.replace_members(id, &format!("join = [{:?}]\nadvertise = {:?}", self.addr(1), self.addr(id)));
    }

    /// The members as the leader tells of them: number, whether it votes, whether it answers.
    async fn members(&self, id: usize) -> Vec<(String, bool, bool)> {
        let status = self.status(id).await.unwrap();
        status.members.into_iter().map(|member| (member.id, member.voter, member.reachable)).collect()
    }
}

fn code<T>(answer: Result<T, tonic::Status>) -> Code {
    annals_wire::from_status(&answer.err().expect("a refusal")).code()
}

/// Why a member with that configuration has no place in its group: told as it starts, or as soon as the leader had time to
/// tell.
async fn refusal(config: &Config) -> Error {
    match Node::start(config, Arc::new(Sums::default())).await {
        Err(error) => error,
        Ok(node) => tokio::time::timeout(DEADLINE, node.failed()).await.unwrap(),
    }
}

fn replace(node_id: u64) -> v1::ReplaceMemberRequest {
    v1::ReplaceMemberRequest { node_id, addr: String::new(), timeout_ms: 20_000 }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_comes_back_empty_has_no_vote_until_it_is_replaced() {
    let cluster = Cluster::new(3);
    let mut nodes = vec![cluster.start(1).await, cluster.start(2).await, cluster.start(3).await];
    let leader = cluster.leader().await;
    cluster.create(leader).await;
    write(&cluster, leader, 1..50).await;
    let lost = leader % 3 + 1;
    assert_eq!(code(cluster.admin(leader).replace_member(replace(lost as u64)).await), Code::MemberAlive);

    nodes.remove(lost - 1).stop().await;
    cluster.empty(lost);
    let again = cluster.start(lost).await;
    let raft = again.group().parts().raft.clone();
    assert!(raft.is_outside(), "nobody has let it in");
    write(&cluster, leader, 50..60).await;
    assert_eq!(again.group().committed().all().len(), 0, "it is not filled, and does not count");

    cluster.admin(leader).replace_member(replace(lost as u64)).await.unwrap();
    tokio::time::timeout(DEADLINE, again.ready()).await.expect("it is ready once it is filled and votes");
    let member = |number: usize| (number.to_string(), true, true);
    assert_eq!(cluster.members(leader).await, [member(1), member(2), member(3)]);

    // One change at a time.
    let turn = nodes.iter().find(|node| node.group().parts().raft.number() == leader as u64).unwrap();
    let turn = turn.group().parts().raft.clone();
    let held = turn.changing().lock().await;
    assert_eq!(
        code(cluster.admin(leader).replace_member(replace(lost as u64)).await),
        Code::MembershipChanging
    );
    drop(held);

    // With the other follower gone its vote is needed.
    let other = (1..=3).find(|id| *id != leader && *id != lost).unwrap();
    let at = nodes.iter().position(|node| node.group().parts().raft.number() == other as u64).unwrap();
    nodes.remove(at).stop().await;
    write(&cluster, leader, 60..70).await;
    let until = Instant::now() + DEADLINE;
    // The leader misses the other follower after a moment; then it cannot do without this one.
    let remove = v1::RemoveMemberRequest { node_id: lost as u64, timeout_ms: 20_000 };
    while turn.followers().values().all(|follower| follower.silence.is_some_and(|silence| silence < SILENCE))
    {
        assert!(Instant::now() < until);
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    assert_eq!(code(cluster.admin(leader).remove_member(remove).await), Code::QuorumAtRisk);
    let slot = again.group().database("sums", None).unwrap();
    again.group().reach(&slot, 69, DEADLINE).await.unwrap();
    assert_eq!(slot.tip().value.total, 69);
    again.stop().await;
    nodes.remove(0).stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_group_grows_and_shrinks_while_it_writes() {
    let cluster = Cluster::new(4);
    // Three found the group; the fourth joins it.
    for id in 1..=3 {
        cluster.reconfigure(id, |text| text.replace(&cluster.entry(4), ""));
    }
    cluster.join_through_first(4);
    let mut nodes = vec![cluster.start(1).await, cluster.start(2).await, cluster.start(3).await];
    let leader = cluster.leader().await;
    cluster.create(leader).await;
    write(&cluster, leader, 1..50).await;
    nodes.push(cluster.start(4).await);

    let addr = cluster.addr(4);
    let taken = v1::AddMemberRequest { node_id: 2, addr: addr.clone() };
    assert_eq!(code(cluster.admin(1).add_member(taken).await), Code::MemberAlive);
    let promote = v1::PromoteMemberRequest { node_id: 4, timeout_ms: 20_000 };
    assert_eq!(code(cluster.admin(1).promote_member(promote).await), Code::MemberNotFound);
    cluster.admin(2).add_member(v1::AddMemberRequest { node_id: 4, addr }).await.unwrap();
    cluster.admin(2).promote_member(promote).await.unwrap();
    tokio::time::timeout(DEADLINE, nodes[3].ready()).await.unwrap();
    write(&cluster, 4, 50..60).await;

    // The leader goes: it hands over first.
    let remove = |node_id| v1::RemoveMemberRequest { node_id, timeout_ms: 20_000 };
    cluster.admin(leader).remove_member(remove(leader as u64)).await.unwrap();
    write(&cluster, 4, 60..70).await;
    assert_eq!(cluster.members(4).await.len(), 3);
    assert_eq!(code(cluster.admin(4).remove_member(remove(9)).await), Code::MemberNotFound);

    // A folder that the group has let go is of no use any more.
    nodes.remove(leader - 1).stop().await;
    let error = refusal(&cluster.config(leader)).await;
    assert_eq!(error.code(), Code::DataDirInvalid, "{error}");
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_enrolls_needs_nobody_to_add_it_and_lets_itself_be_removed() {
    let cluster = Cluster::new(4);
    for id in 1..=4 {
        // One list for all: the three that found the group.
        let own = format!("enroll = true\nadvertise = {:?}\nmembers = [", cluster.addr(id));
        cluster.reconfigure(id, |text| text.replace(&cluster.entry(4), "").replace("members = [", &own));
    }
    let nodes = [cluster.start(1).await, cluster.start(2).await, cluster.start(3).await];
    let leader = cluster.leader().await;
    let fourth = cluster.start(4).await;
    tokio::time::timeout(DEADLINE, fourth.ready()).await.expect("it is added, filled and given a vote");
    let member = |number: usize| (number.to_string(), true, true);
    assert_eq!(cluster.members(leader).await, [member(1), member(2), member(3), member(4)]);

    // Let go while it runs it waits to be stopped, and does not ask again.
    let remove = v1::RemoveMemberRequest { node_id: 4, timeout_ms: 20_000 };
    cluster.admin(1).remove_member(remove).await.unwrap();
    let mut ready = fourth.ready.clone();
    tokio::time::timeout(DEADLINE, ready.wait_for(|ready| !ready)).await.unwrap().unwrap();
    tokio::time::timeout(SILENCE * 4, fourth.failed()).await.expect_err("it goes on until it is stopped");
    let leader = cluster.leader().await;
    assert_eq!(cluster.members(leader).await.len(), 3);
    fourth.stop().await;

    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_group_of_one_takes_in_who_enrolls() {
    let cluster = Cluster::new(2);
    let both = std::fs::read_to_string(cluster.path(1)).unwrap();
    cluster.reconfigure(1, |text| text.replace(&cluster.entry(2), ""));
    let alone = cluster.start(1).await;
    alone.ready().await;
    alone.stop().await;
    cluster.reconfigure(1, |_| both.clone());
    cluster.reconfigure(2, |text| format!("enroll = true\n{text}"));
    let nodes = [cluster.start(1).await, cluster.start(2).await];
    tokio::time::timeout(DEADLINE, nodes[1].ready()).await.expect("it is added, filled and given a vote");
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copied_folder_is_refused_beside_the_living_member() {
    let cluster = Cluster::new(3);
    let nodes = [cluster.start(1).await, cluster.start(2).await, cluster.start(3).await];
    let leader = cluster.leader().await;
    cluster.create(leader).await;
    let copied = leader % 3 + 1;
    let (from, to) = (cluster.dir.path().join(format!("data-{copied}")), cluster.dir.path().join("copy"));
    assert!(Process::new("cp").arg("-r").args([&from, &to]).status().unwrap().success());
    let mut config = cluster.config(copied);
    config.data_dir = Some(to);
    config.listen = "127.0.0.1:0".to_owned();
    let error = refusal(&config).await;
    assert_eq!(error.code(), Code::DataDirLocked, "{error}");
    write(&cluster, leader, 1..10).await;
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_group_that_was_begun_by_one_is_not_founded_again_by_it() {
    let cluster = Cluster::new(3);
    cluster.replace_members(1, &format!("advertise = {:?}", cluster.addr(1)));
    cluster.join_through_first(2);
    cluster.join_through_first(3);
    let mut nodes = vec![cluster.start(1).await];
    cluster.create(1).await;
    write(&cluster, 1, 1..10).await;
    nodes.push(cluster.start(2).await);
    let add = |id: usize| v1::AddMemberRequest { node_id: id as u64, addr: cluster.addr(id) };
    assert_eq!(
        code(cluster.admin(1).add_member(add(2)).await),
        Code::Config,
        "it knows nobody to come back to"
    );

    nodes.remove(0).stop().await;
    let alone = std::fs::read_to_string(cluster.path(1)).unwrap();
    cluster.reconfigure(1, |text| {
        format!("join = [{:?}]\n{text}", cluster.addr(2)).replace("bootstrap = true\n", "")
    });
    nodes.insert(0, cluster.start(1).await);
    for id in [2, 3] {
        if id == 3 {
            nodes.push(cluster.start(3).await);
        }
        cluster.admin(1).add_member(add(id)).await.unwrap();
        let promote = v1::PromoteMemberRequest { node_id: id as u64, timeout_ms: 20_000 };
        cluster.admin(1).promote_member(promote).await.unwrap();
    }

    nodes.remove(0).stop().await;
    cluster.empty(1);
    let again = cluster.start(1).await;
    write(&cluster, 2, 10..20).await;
    assert!(again.group().parts().raft.is_outside(), "it waits to be let in");
    again.stop().await;

    cluster.reconfigure(1, |_| alone.clone());
    cluster.empty(1);
    let error = refusal(&cluster.config(1)).await;
    assert_eq!(error.code(), Code::DataDirInvalid, "{error}");
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_no_majority_answers_is_not_ready() {
    let cluster = Cluster::new(3);
    let mut nodes = vec![cluster.start(1).await, cluster.start(2).await, cluster.start(3).await];
    let leader = nodes.remove(cluster.leader().await - 1);
    tokio::time::timeout(DEADLINE, leader.ready()).await.expect("it is ready while the others answer");
    stop_all(nodes).await;
    let mut ready = leader.ready.clone();
    let told = tokio::time::timeout(DEADLINE, ready.wait_for(|ready| !*ready)).await;
    assert!(told.expect("it says so once they are gone").is_ok());
    leader.stop().await;
}
