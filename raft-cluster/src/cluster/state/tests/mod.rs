//! The rules and the stored format of the directory's state.

mod format;
mod rules;
