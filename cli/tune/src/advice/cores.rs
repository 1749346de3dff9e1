//! Advice on the number of cores, their CPUs, and the interrupts that would disturb them.

use std::path::{Path, PathBuf};

use config::cpus;

use super::Advice;
use crate::args::TuneArgs;
use crate::layout::{Layout, cpus_of};
use crate::plan::Plan;
use crate::shell;

impl Advice {
    pub(super) fn cores(&mut self, plan: &Plan, args: &TuneArgs) {
        let layout = &plan.layout;
        if layout.broker.is_empty() {
            return self.unpinned(layout);
        }
        let interrupts = cpus::list(&cpus_of(&layout.interrupts));
        let mut why = String::from("One CPU of each physical core");
        if let Some(quota) = layout.quota {
            why += &format!(", as far as the control group's {quota:.1} CPUs go");
        }
        if !interrupts.is_empty() {
            why += &format!("; {interrupts} is left to the kernel and takes interrupts");
        }
        if !layout.reserved.is_empty() {
            why += &format!("; {} is reserved", cpus::list(&cpus_of(&layout.reserved)));
        }
        self.set("cores.cpus", format!("{:?}", cpus::list(&layout.broker)), why + ".");
        if interrupts.is_empty() {
            return;
        }
        // Spinning would use up a quota.
        if layout.quota.is_none() {
            let why =
                "Pinned cores have their CPUs to themselves: they look for work before they sleep.";
            self.set("cores.spin.us", "50", why);
        }
        // The script routes the interrupts itself, so the broker need not run as root.
        if args.script.is_none() {
            let why = "Where interrupts are sent at every start, if the broker runs as root.";
            self.set("cores.interrupts.cpus", format!("{interrupts:?}"), why);
            self.interrupts(plan, &interrupts);
            self.queues(plan, args);
        }
    }

    fn unpinned(&mut self, layout: &Layout) {
        if let Some(quota) = layout.quota {
            let why = format!(
                "The control group allows {quota:.1} CPUs; threads are not pinned, since the \
                 scheduler has to stop them in turn."
            );
            self.set("cores.count", layout.cores().to_string(), why);
        } else {
            let why = "One for each physical core but one, which is left to the kernel and to other \
                       programs; too few to pin any.";
            self.set("cores.count", layout.cores().to_string(), why);
        }
    }

    fn interrupts(&mut self, plan: &Plan, list: &str) {
        if plan.layout.broker.iter().any(|cpu| plan.machine.interrupted.contains(cpu)) {
            let finding = format!("device interrupts come to pinned CPUs: send them to {list}");
            self.remedy(finding, &[shell::STOP_IRQBALANCE, &shell::route_all(list)]);
        }
    }

    /// A large card needs hundreds of writes, which are too many to type. So this points to the
    /// script.
    fn queues(&mut self, plan: &Plan, args: &TuneArgs) {
        let unset = plan.steering.iter().filter(|card| card.writes.iter().any(|it| !it.is_set));
        let cards: Vec<&str> = unset.map(|steering| steering.card.as_str()).collect();
        if cards.is_empty() {
            return;
        }
        let finding = format!(
            "the interrupts, RPS and XPS of {} do not match these cores, so a few CPUs may limit \
             the network: make a script that sets them, and the configuration that goes with it",
            cards.join(", ")
        );
        let data: Vec<&Path> = args.data.iter().map(PathBuf::as_path).collect();
        let tune = shell::tune(plan, args, &data, args.numa_node);
        let make = format!("{tune} --script queues.sh --output tuned.toml");
        self.remedy(finding, &[&make, "sh queues.sh"]);
    }
}
