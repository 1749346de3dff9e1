//! Nodes whose settings hold the admin's password, as `odradek secure` wrote them in version 0.3.

use super::{Level, Problem};
use crate::survey::Survey;
use crate::words::some;

pub(super) fn problem(survey: &Survey) -> Option<Problem> {
    let nodes = || survey.nodes.values().flatten().filter(|it| it.node.secure_round > 0);
    let round = nodes().map(|it| it.node.secure_round).min()?;
    let text = format!(
        "the admin's password cannot be replaced, because it is in the settings of node {}",
        some(nodes().map(|it| it.node_id))
    );
    let fix = format!(
        "on the machine that has ca-key.pem: odradek secure upgrade DIR; round {round} of 3 is \
         due on node {}",
        some(nodes().filter(|it| it.node.secure_round == round).map(|it| it.node_id))
    );
    Some(Level::Warning.problem("admin-password", text, fix))
}
