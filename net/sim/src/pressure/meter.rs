//! Watches the nodes' memory from outside.

use std::cell::RefCell;
use std::rc::Rc;

use cold::{BTreeMap, BTreeSet};
use engine::ids::BrokerId;
use engine::rt::sim::World;
use net::boot::MemoryProbe;
use net::budgets::BudgetId;

use crate::history::pressure::{BudgetUse, PressureHistory};

pub(super) struct Meter {
    nodes: Rc<RefCell<BTreeMap<BrokerId, Watched>>>,
}

struct Watched {
    probe: MemoryProbe,
    /// The most that was borrowed from each budget during this load, in the order of [`BudgetId::ALL`].
    peaks: Vec<u64>,
}

impl Meter {
    /// A meter for the nodes that start from now on.
    pub(super) fn new(world: &World) -> Self {
        let nodes = Rc::new(RefCell::new(BTreeMap::new()));
        let found = Rc::clone(&nodes);
        world.observe(move |machine, probe: MemoryProbe| {
            let watched = Watched { probe, peaks: vec![0; BudgetId::ALL.len()] };
            found.borrow_mut().insert(BrokerId(machine.0.into()), watched);
        });
        Self { nodes }
    }

    pub(super) fn sample(&self) {
        for Watched { probe, peaks } in self.nodes.borrow_mut().values_mut() {
            for (id, peak) in BudgetId::ALL.iter().zip(peaks) {
                *peak = (probe.budgets().pool(*id).lent() as u64).max(*peak);
            }
        }
    }

    /// Records the peaks of a load, and what is left now that its clients have gone.
    pub(super) fn finish_load(&self, history: &mut PressureHistory) {
        for (&node, Watched { probe, peaks }) in self.nodes.borrow_mut().iter_mut() {
            let states = probe.budgets().states().into_iter();
            history.budgets.extend(states.zip(peaks).map(|(state, peak)| BudgetUse {
                node,
                budget: state.id,
                limit: state.limit,
                peak: std::mem::take(peak),
                left: state.usage.used,
                waiting: state.usage.waiting,
            }));
        }
    }

    /// The budgets for which a request has had to wait, on any node.
    pub(super) fn filled(&self) -> BTreeSet<BudgetId> {
        let nodes = self.nodes.borrow();
        let states = nodes.values().flat_map(|node| node.probe.budgets().states());
        states.filter(|state| !state.usage.waited.is_zero()).map(|state| state.id).collect()
    }
}
