//! One situation for each rule, in the world of the random runs.

mod chores;
mod creation;
mod formation;
mod moves;
mod setting;
