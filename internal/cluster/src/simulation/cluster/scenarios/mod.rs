//! Scenario tests: each sets up one specific situation, in the same simulated world as the random
//! runs.

mod chores;
mod creation;
mod destruction;
mod formation;
mod moves;
mod one_cluster;
mod setting;
mod two_clusters;
