//! One situation for each rule, in the world of the random runs.

mod chores;
mod creation;
mod destruction;
mod formation;
mod moves;
mod one_cluster;
mod setting;
mod two_clusters;
