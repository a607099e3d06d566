//! Compares each part with a plain method, which takes one value at a time, on generated inputs.

mod reading;
mod walking;
mod writing;
