//! Differential tests: each optimised part must agree, on generated inputs, with a plain method that takes one value at
//! a time.

mod reading;
mod walking;
mod writing;
