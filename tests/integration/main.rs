//! The tests of the program with a real API server and simulated machines. They are one program, so that they share control planes, and so
//! that one test runs while another waits. Most tests use [`common::world`]. Those with their own controllers wait for an exclusive one.

mod admission;
mod audit;
mod backups;
mod cilium;
mod cli;
mod common;
mod conformance;
mod controller;
mod crash;
mod documents;
mod examples;
mod git;
mod leadership;
mod limits;
mod machines;
mod operations;
mod oracle;
mod released;
mod rotation;
mod scripts;
mod staleness;
mod ui;
