//! Methods of the handle that need no types of their own, one subject in each file.

mod leader;
mod members;
mod verify;
