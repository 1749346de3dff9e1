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
