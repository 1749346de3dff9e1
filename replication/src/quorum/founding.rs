//! Whether a node with empty log directories begins a cluster.
//!
//! It does so only if it has `--cluster`, has seen no sign of a cluster while it listened, and the nodes
//! at all its join addresses are empty too and have granted its *claim*. A node grants one claim, its own
//! included, for as long as it runs. So two nodes whose join addresses overlap never both begin.
//!
//! ```text
//! listen ─▶ poll all join addresses ─ all would grant ─▶ claim at each in turn ─▶ begin
//!              ▲ ──────────────── one does not, or does not respond ──┘
//! any sign of a cluster, at any time ─▶ only join
//! ```
//!
//! The poll binds nobody, and all nodes claim in the order of the addresses, so two claims do not
//! block each other.

use std::time::Duration;

use config::listener::HostPort;
use lean::{SortedMap, SortedSet};

/// The state of an empty node that has `--cluster` or `--join`.
#[derive(Clone, Debug)]
pub struct FoundingState {
    /// This node's controller address, while it may begin a cluster. The lower claim goes first.
    claim: Option<HostPort>,
    join_addresses: SortedSet<HostPort>,
    listens_until: Duration,
    knows_cluster: bool,
    /// The claims of the nodes at the join addresses.
    others: SortedMap<HostPort, HostPort>,
    granted: Option<HostPort>,
    /// How many join addresses have granted this node's claim; `None` until all of them would.
    grants: Option<usize>,
}

/// What the node does next, beside its attempts to join.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Nothing: the node begins no cluster.
    Join,
    /// The node gives a former cluster time to call.
    Listen,
    /// The node waits for the cluster of the node whose claim it has granted.
    Yield(HostPort),
    /// The node sends its claim to these join addresses, and reports the responses to [`FoundingState::responded`].
    Claim { claim: HostPort, to: Vec<HostPort>, is_binding: bool },
    /// The node begins a cluster.
    Begin,
}

/// What became of a claim at one join address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Response {
    /// The node there is empty. It has a claim if it has `--cluster`.
    Empty { claim: Option<HostPort>, denial: Option<String> },
    /// Why that is not known. It may be down, with this node's former cluster on its disk.
    Unknown(String),
}

impl FoundingState {
    /// `own` is this node's controller address, if it has `--cluster`.
    #[must_use]
    pub fn new(
        own: Option<HostPort>,
        join_addresses: Vec<HostPort>,
        listens_until: Duration,
    ) -> Self {
        // A node without join addresses waits for nobody, so all others must let it go first.
        let rank = |own: HostPort| match join_addresses.is_empty() {
            true => HostPort { host: String::new(), ..own },
            false => own,
        };
        Self {
            claim: own.map(rank),
            join_addresses: join_addresses.into_iter().collect(),
            listens_until,
            knows_cluster: false,
            others: SortedMap::new(),
            granted: None,
            grants: None,
        }
    }

    /// This node's claim, while it may begin a cluster.
    #[must_use]
    pub fn claim(&self) -> Option<&HostPort> {
        self.claim.as_ref()
    }

    /// Notes that a cluster has called this node, or has responded at a join address. Nothing else ends this
    /// node's claim: a proxy accepts and closes connections for nodes that are empty or down.
    pub fn note_cluster(&mut self) {
        self.knows_cluster = true;
        self.claim = None;
    }

    /// Decides what to do now. After [`Step::Begin`] no other claim is granted.
    pub fn step(&mut self, now: Duration) -> Step {
        let Some(claim) = self.claim.clone() else { return Step::Join };
        if let Some(other) = self.granted.clone().filter(|it| *it != claim) {
            return Step::Yield(other);
        }
        if now < self.listens_until {
            return Step::Listen;
        }
        let mut lacking = self.join_addresses.iter().skip(self.grants.unwrap_or(0)).cloned();
        match (lacking.next(), self.grants) {
            (None, _) => {
                self.granted = Some(claim);
                Step::Begin
            }
            (Some(next), Some(_)) => Step::Claim { claim, to: vec![next], is_binding: true },
            (Some(first), None) => {
                let to = std::iter::once(first).chain(lacking).collect();
                Step::Claim { claim, to, is_binding: false }
            }
        }
    }

    /// Handles the responses to a [`Step::Claim`], by join address.
    ///
    /// # Errors
    /// With the reason why this node may not begin a cluster now.
    pub fn responded(&mut self, responses: Vec<(HostPort, Response)>) -> Result<(), String> {
        let mut outcome = Ok(());
        for (via, response) in responses {
            outcome = outcome.and(self.judge(via, response));
        }
        self.grants = outcome.is_ok().then(|| self.grants.map_or(0, |grants| grants + 1));
        outcome
    }

    fn judge(&mut self, via: HostPort, response: Response) -> Result<(), String> {
        let (theirs, denial) = match response {
            Response::Empty { claim, denial } => (claim, denial),
            Response::Unknown(why) => {
                return Err(format!(
                    "the node at {via} may have this node's former cluster ({why}); start it. A new \
                     cluster begins only once the nodes at all join addresses run with empty log \
                     directories, or without --join"
                ));
            }
        };
        let outcome = denial.map_or(Ok(()), |why| {
            Err(format!("the node at {via} does not let this node begin a cluster: {why}"))
        });
        self.others.extend(theirs.map(|theirs| (via, theirs)));
        outcome
    }

    /// Handles a claim that this node has received, which may be its own.
    ///
    /// # Errors
    /// With the reason why it is denied, for the log of the node that has sent it.
    pub fn grant(&mut self, claim: HostPort, is_binding: bool) -> Result<(), String> {
        let denial = match (&self.granted, self.claim.as_ref().filter(|own| **own != claim)) {
            _ if self.knows_cluster => {
                Some("it knows of a cluster that exists already, and its log says more".to_owned())
            }
            (Some(other), _) => (*other != claim).then(|| yields_to(other)),
            (None, Some(own)) if *own < claim => Some(GOES_FIRST.to_owned()),
            // This node would never find that cluster.
            (None, Some(_)) if self.others.values().all(|known| *known != claim) => Some(
                "it has --cluster too, and has not found this node at its own join addresses; if \
                 that lasts, give both the same --join"
                    .to_owned(),
            ),
            (None, _) => None,
        };
        if denial.is_none() && is_binding {
            self.granted = Some(claim);
        }
        denial.map_or(Ok(()), Err)
    }
}

/// Why a node that has granted this claim waits.
#[must_use]
pub fn yields_to(claim: &HostPort) -> String {
    format!(
        "the node whose controller is at {} was granted the right to begin the cluster; name it in \
         --join, or restart the waiting nodes if it is gone",
        claim.to_string().escape_debug()
    )
}

const GOES_FIRST: &str = "it has --cluster too, and goes first";

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    const LISTEN: Duration = Duration::from_secs(3);

    fn at(node: usize) -> HostPort {
        HostPort { host: "h".to_owned(), port: u16::try_from(node).expect("few nodes") }
    }

    fn node(id: usize, has_cluster: bool, join: &[usize]) -> FoundingState {
        FoundingState::new(
            has_cluster.then(|| at(id)),
            join.iter().copied().map(at).collect(),
            LISTEN,
        )
    }

    /// Lets the nodes take steps in an order that the seed chooses. Returns those that begin a cluster.
    fn founders(mut nodes: Vec<FoundingState>, mut seed: u64) -> Vec<usize> {
        let mut begun = SortedSet::new();
        for _ in 0..200 {
            seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            let id = (seed >> 33) as usize % nodes.len();
            match nodes[id].step(LISTEN) {
                Step::Begin => drop(begun.insert(id)),
                Step::Claim { claim, to, is_binding } => {
                    let respond = |via: HostPort| {
                        let other = &mut nodes[usize::from(via.port)];
                        let denial = other.grant(claim.clone(), is_binding).err();
                        (via, Response::Empty { claim: other.claim().cloned(), denial })
                    };
                    let responses = to.into_iter().map(respond).collect();
                    drop(nodes[id].responded(responses));
                }
                Step::Join | Step::Listen | Step::Yield(_) => {}
            }
        }
        begun.into_iter().collect()
    }

    #[test]
    fn the_lowest_node_that_the_others_will_find_begins() {
        for seed in 0..50 {
            let same = |join: &[usize]| (0..4).map(|id| node(id, true, join)).collect();
            assert_eq!(founders(same(&[0, 1, 2]), seed), [0]);
            assert_eq!(founders(same(&[1, 2, 3]), seed), [1], "nobody would find node 0");
            let each_other = vec![node(0, true, &[1]), node(1, true, &[0])];
            assert_eq!(founders(each_other, seed), [0]);
            let without_join = vec![node(0, true, &[1]), node(1, true, &[])];
            assert_eq!(founders(without_join, seed), [1]);
            let mixed =
                vec![node(0, true, &[1, 2]), node(1, false, &[1, 2]), node(2, true, &[1, 2])];
            assert_eq!(founders(mixed, seed), [2]);
        }
    }

    #[test]
    fn of_two_nodes_that_know_nothing_of_each_other_one_begins() {
        for seed in 0..50 {
            let mut nodes = vec![node(0, true, &[2, 3]), node(1, true, &[3, 2])];
            nodes.extend([node(2, false, &[0, 1]), node(3, false, &[0, 1])]);
            assert_eq!(founders(nodes, seed).len(), 1, "seed {seed}");
        }
    }

    #[test]
    fn a_node_listens_first_and_any_sign_of_a_cluster_ends_all_claims() {
        assert_eq!(node(0, false, &[1]).step(LISTEN), Step::Join);
        let mut first = node(0, true, &[]);
        assert_eq!(first.step(LISTEN / 2), Step::Listen);
        assert_eq!(first.clone().step(LISTEN), Step::Begin);
        first.note_cluster();
        assert_eq!(first.step(LISTEN), Step::Join);
        assert!(first.grant(at(1), false).is_err_and(|why| why.contains("exists already")));
    }

    #[test]
    fn a_silent_node_and_a_denial_keep_a_node_from_beginning() {
        for (response, why) in [
            (Response::Unknown("refused".to_owned()), "h:0 may have this node's former cluster"),
            (
                Response::Empty { claim: Some(at(0)), denial: Some(GOES_FIRST.to_owned()) },
                "goes first",
            ),
        ] {
            let mut second = node(1, true, &[0]);
            let said = second.responded(vec![(at(0), response)]).expect_err(why);
            assert!(said.contains(why), "{said}");
            assert_matches!(second.step(LISTEN), Step::Claim { is_binding: false, .. });
        }
    }
}
