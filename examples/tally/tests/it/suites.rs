//! The test files of the page. `tests/backends` runs the same suites in the gate.

#[path = ".."]
mod long {
    mod store;
    mod transport;
}
