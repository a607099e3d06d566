//! Deterministic maths functions, on the pure-Rust `libm`. SQLite's own call the system's C
//! library, whose last digits differ between platforms.

use std::f64::consts::PI;

use rusqlite::Connection;
use rusqlite::functions::Context;
use rusqlite::types::{Value, ValueRef};

use self::Function::{Binary, Log, Pi, Rounding, Unary};
use super::{PURE, rejection};

#[derive(Clone, Copy)]
enum Function {
    Pi,
    Unary(fn(f64) -> f64),
    /// Returns an integer unchanged.
    Rounding(fn(f64) -> f64),
    Binary(fn(f64, f64) -> f64),
    /// Has an optional base.
    Log,
}

const FUNCTIONS: &[(&str, Function)] = &[
    ("acos", Unary(libm::acos)),
    ("acosh", Unary(libm::acosh)),
    ("asin", Unary(libm::asin)),
    ("asinh", Unary(libm::asinh)),
    ("atan", Unary(libm::atan)),
    ("atan2", Binary(libm::atan2)),
    ("atanh", Unary(libm::atanh)),
    ("ceil", Rounding(libm::ceil)),
    ("ceiling", Rounding(libm::ceil)),
    ("cos", Unary(libm::cos)),
    ("cosh", Unary(libm::cosh)),
    ("degrees", Unary(|x| x * (180.0 / PI))),
    ("exp", Unary(libm::exp)),
    ("floor", Rounding(libm::floor)),
    ("ln", Unary(ln)),
    ("log", Log),
    ("log10", Unary(log10)),
    ("log2", Unary(|x| libm::log2(nonzero(x)))),
    ("mod", Binary(libm::fmod)),
    ("pi", Pi),
    ("pow", Binary(libm::pow)),
    ("power", Binary(libm::pow)),
    ("radians", Unary(|x| x * (PI / 180.0))),
    ("sin", Unary(libm::sin)),
    ("sinh", Unary(libm::sinh)),
    ("sqrt", Unary(libm::sqrt)),
    ("tan", Unary(libm::tan)),
    ("tanh", Unary(libm::tanh)),
    ("trunc", Rounding(libm::trunc)),
];

pub(crate) fn register(sql: &Connection) -> rusqlite::Result<()> {
    for &(name, function) in FUNCTIONS {
        // With any number of arguments, so that SQLite prefers every function of this name that the
        // application registers.
        sql.create_scalar_function(name, -1, PURE, move |call| {
            evaluate(function, call)
                .ok_or_else(|| rejection(format!("wrong number of arguments to function {name}()")))
        })?;
    }
    Ok(())
}

/// `None` for a wrong number of arguments. SQLite turns a NaN into NULL.
fn evaluate(function: Function, call: &Context<'_>) -> Option<Value> {
    let first = || real(call.get_raw(0));
    let both = || first().zip(real(call.get_raw(1)));

    Some(match (function, call.len()) {
        (Pi, 0) => PI.into(),
        (Unary(compute), 1) => first().map(compute).into(),
        (Rounding(round), 1) => {
            integer(call.get_raw(0)).map_or_else(|| first().map(round).into(), Value::Integer)
        }
        (Binary(compute), 2) => both().map(|(x, y)| compute(x, y)).into(),
        (Log, 1) => first().map(log10).into(),
        (Log, 2) => both().map(|(base, x)| ln(x) / nonzero(ln(base))).into(),
        _ => return None,
    })
}

/// `None` unless the value is a number, or a text that looks like one.
pub(super) fn real(value: ValueRef<'_>) -> Option<f64> {
    match value {
        ValueRef::Integer(number) => Some(number as f64),
        ValueRef::Real(number) => Some(number),
        // Rust would also read "inf" and "nan".
        ValueRef::Text(text) if text.iter().any(u8::is_ascii_digit) => {
            value.as_str().ok()?.trim_ascii().parse().ok()
        }
        ValueRef::Text(_) | ValueRef::Blob(_) | ValueRef::Null => None,
    }
}

fn integer(value: ValueRef<'_>) -> Option<i64> {
    value
        .as_i64()
        .ok()
        .or_else(|| value.as_str().ok()?.trim_ascii().parse().ok())
}

fn ln(x: f64) -> f64 {
    libm::log(nonzero(x))
}

fn log10(x: f64) -> f64 {
    libm::log10(nonzero(x))
}

/// Makes the result NULL where it would be infinite.
fn nonzero(x: f64) -> f64 {
    if x == 0.0 { f64::NAN } else { x }
}
