//! The rules and the stored format of the directory's state.

mod format;
mod format_2;
mod restores;
mod rules;
