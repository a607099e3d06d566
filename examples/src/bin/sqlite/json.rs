//! Statements and SQLite's values as JSON, without loss.

use std::collections::BTreeMap;

use raft_sqlite::Error;
use raft_sqlite::rusqlite::types::{Assign, ValueRef};
use raft_sqlite::rusqlite::{self, ToSql};
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};

#[derive(PartialEq)]
pub(super) struct Statement {
    pub(super) text: String,
    pub(super) parameters: Vec<Parameter>,
}

#[derive(PartialEq)]
pub(super) enum Parameter {
    Plain(rusqlite::types::Value),
    Tagged(Tagged),
}

/// A value for which JSON has no type.
#[derive(PartialEq, Deserialize)]
pub(super) enum Tagged {
    #[serde(rename = "$blob")]
    Blob(Vec<u8>),
    /// Text that need not be UTF-8.
    #[serde(rename = "$text")]
    Text(Vec<u8>),
}

/// Reads `["SQL", ["SQL", parameter, ..], ..]`.
pub(super) fn read_statements(request: &str) -> Result<Vec<Statement>, Error> {
    let items: Vec<&RawValue> =
        parse(request).map_err(|error| error.context("the request is not a JSON list"))?;
    let mut statements = Vec::new();
    for (number, item) in (1..).zip(items) {
        let name = |error: Error| error.context(format!("statement {number}"));
        statements.push(read_statement(item).map_err(name)?);
    }
    Ok(statements)
}

/// Whether a parameter looks like a blob in a result. It would be stored as text.
pub(super) fn has_list_of_bytes(request: &str) -> bool {
    elements(request)
        .into_iter()
        .flat_map(|statement| elements(statement.get()))
        .any(|parameter| {
            parameter.get().starts_with('[') && parse::<Vec<u8>>(parameter.get()).is_ok()
        })
}

/// Empty unless `json` is a list.
fn elements(json: &str) -> Vec<&RawValue> {
    // For a string, the parser would build an error that quotes it whole.
    if json.starts_with('"') {
        return Vec::new();
    }
    serde_json::from_str(json).unwrap_or_default()
}

pub(super) fn write_value(value: ValueRef<'_>) -> Result<String, Error> {
    let written = match value {
        ValueRef::Null => Ok("null".to_owned()),
        ValueRef::Integer(number) => Ok(number.to_string()),
        // JSON has no infinity, so it is a number that is too large, as in SQLite's own JSON.
        ValueRef::Real(f64::INFINITY) => Ok("9e999".to_owned()),
        ValueRef::Real(f64::NEG_INFINITY) => Ok("-9e999".to_owned()),
        ValueRef::Real(number) => serde_json::to_string(&number),
        ValueRef::Text(bytes) => match str::from_utf8(bytes) {
            Ok(text) => serde_json::to_string(text),
            Err(_) => Ok(json!({ "$text": bytes }).to_string()),
        },
        ValueRef::Blob(bytes) => serde_json::to_string(bytes),
    };
    written.map_err(Error::rejected)
}

fn read_statement(item: &RawValue) -> Result<Statement, Error> {
    let parts = match item.get().starts_with('[') {
        true => parse(item.get())?,
        false => vec![item],
    };
    let values = parts.iter().map(|part| read_parameter(part.get()));
    Statement::of(values.collect::<Result<_, _>>()?)
}

fn read_parameter(json: &str) -> Result<Parameter, Error> {
    if let Ok(integer) = json.parse::<i64>() {
        return Ok(Parameter::Plain(integer.into()));
    }
    // The parser of serde_json can be off in the last digit.
    if let Ok(real) = json.parse::<f64>() {
        return Ok(Parameter::Plain(real.into()));
    }
    let value = match parse(json)? {
        Value::Null => rusqlite::types::Value::Null,
        Value::Bool(is_true) => is_true.into(),
        Value::String(text) => text.into(),
        Value::Object(fields) if fields.contains_key("$blob") || fields.contains_key("$text") => {
            return parse(json).map(Parameter::Tagged);
        }
        mut document => {
            correct_reals(&mut document, json)?;
            document.to_string().into()
        }
    };
    Ok(Parameter::Plain(value))
}

/// Reads the reals of `value` again from its `json`, exactly. serde_json has limited the depth.
fn correct_reals(value: &mut Value, json: &str) -> Result<(), Error> {
    match value {
        Value::Number(number) if number.is_f64() => {
            *value = json.parse::<f64>().map_err(Error::rejected)?.into();
        }
        Value::Array(items) => {
            for (item, source) in items.iter_mut().zip(parse::<Vec<&RawValue>>(json)?) {
                correct_reals(item, source.get())?;
            }
        }
        Value::Object(fields) => {
            for (name, source) in parse::<BTreeMap<String, &RawValue>>(json)? {
                if let Some(field) = fields.get_mut(&name) {
                    correct_reals(field, source.get())?;
                }
            }
        }
        _ => {}
    }
    Ok(())
}

fn parse<'a, T: Deserialize<'a>>(json: &'a str) -> Result<T, Error> {
    serde_json::from_str(json).map_err(Error::rejected)
}

impl Statement {
    /// The first value is the SQL, and the others are its parameters.
    pub(super) fn of(values: Vec<Parameter>) -> Result<Self, Error> {
        let mut values = values.into_iter();
        let Some(Parameter::Plain(rusqlite::types::Value::Text(text))) = values.next() else {
            return Err(Error::rejected(
                "each list must begin with one SQL statement",
            ));
        };
        Ok(Self {
            text,
            parameters: values.collect(),
        })
    }
}

impl ToSql for Parameter {
    fn to_sql(&self, to: Assign<'_>) -> rusqlite::Result<()> {
        match self {
            Self::Plain(value) => value.to_sql(to),
            Self::Tagged(Tagged::Blob(bytes)) => ValueRef::Blob(bytes).to_sql(to),
            Self::Tagged(Tagged::Text(bytes)) => ValueRef::Text(bytes).to_sql(to),
        }
    }
}
