//! Whole runs of the simulator. They are one test program, so that a long test of one kind leaves no CPU idle.

mod absences;
mod clusters;
mod mirror;
mod network;
mod operator;
mod plants;
mod pressure;
mod seeds;
mod sweeps;

/// `full` in `.ci/release`, and `short` in the gate.
fn size<T>(short: T, full: T) -> T {
    if std::env::var_os("ODRADEK_SLOW").is_some() { full } else { short }
}
