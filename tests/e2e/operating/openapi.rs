//! The OpenAPI document that a node serves has every route and no other, and every field of the responses.
//!
//! It is compared with the manual, which [`super::routes`] holds to the code.

use std::collections::BTreeSet;

use serde_json::Value;

use super::routes::{documented, pages_of_kv};
use crate::cluster::Cluster;
use crate::common::{http, unhurried};

/// The operations with JSON responses whose requests need a body, and those that are not tried.
const BODIES: [(&str, Option<&str>); 8] = [
    ("batch", Some(r#"[{"key": "other", "value": ""}]"#)),
    ("changeMembers", Some(r#"{"set_priority": [[1, 7]]}"#)),
    ("changeSettings", Some(r#"{"reads_max": 777}"#)),
    ("transfer", Some(r#"{"to": 1}"#)),
    ("put", Some("value")),
    ("announce", None),
    ("bootstrap", None),
    ("restore", None),
];

#[tokio::test]
async fn the_openapi_document_matches_the_routes_and_their_responses() {
    let mut cluster = Cluster::running(1, unhurried).await;
    let ask = |method: &str, path: &str, body: &str| {
        let (status, _, text) = http((method, &(cluster.url(1) + path)), &[], body);
        assert_eq!(status, 200, "{method} {path}: {text}");
        serde_json::from_str::<Value>(&text).unwrap()
    };
    ask("PUT", "/kv/listed", "value");
    let document = ask("GET", "/openapi.json", "");
    assert_references_resolve(&document, &document);

    let mut described = BTreeSet::new();
    for (path, methods) in document["paths"].as_object().unwrap() {
        for (method, operation) in methods.as_object().unwrap() {
            let (method, permission) = (method.to_uppercase(), &operation["x-permission"]);
            described.insert(format!("{method} {path} {}", permission.as_str().unwrap()));
            let schema = &operation["responses"]["200"]["content"]["application/json"]["schema"];
            let body = BODIES
                .iter()
                .find(|(id, _)| operation["operationId"] == *id);
            if let Some(body) = body.map_or(Some(""), |(_, body)| *body)
                && !schema.is_null()
            {
                let response = ask(&method, &path.replace(['{', '}'], ""), body);
                let checked = check(&document, schema, &response);
                assert_eq!(checked, Ok(()), "{method} {path}");
            }
        }
    }
    let page = pages_of_kv();
    let routes = documented(&page).into_iter();
    let routes = routes.map(|(method, path, permission)| format!("{method} {path} {permission}"));
    let routes = BTreeSet::from_iter(routes);
    let differences: Vec<_> = routes.symmetric_difference(&described).collect();
    assert_eq!(
        differences, [""; 0],
        "only a route, or only in openapi.json"
    );
    cluster.stop_all().await.unwrap();
}

fn target<'a>(document: &'a Value, reference: &str) -> &'a Value {
    document.pointer(&reference[1..]).expect(reference)
}

pub(super) fn assert_references_resolve(document: &Value, part: &Value) {
    if let Some(reference) = part["$ref"].as_str() {
        assert!(target(document, reference).is_object());
    }
    let fields = part.as_object().into_iter().flat_map(|it| it.values());
    for inner in fields.chain(part.as_array().into_iter().flatten()) {
        assert_references_resolve(document, inner);
    }
}

/// Checks the keywords that the document uses. Unlike JSON Schema, it rejects a field that is not described.
pub(super) fn check(document: &Value, schema: &Value, value: &Value) -> Result<(), String> {
    let listed = |keyword| schema[keyword].as_array();
    if let Some(reference) = schema["$ref"].as_str() {
        return check(document, target(document, reference), value);
    }
    if let Some(choices) = listed("anyOf") {
        let results = choices.iter().map(|choice| check(document, choice, value));
        return results.reduce(|first, next| next.or(first)).unwrap();
    }

    let is_of = |kind: &Value| match value {
        Value::Null => kind == "null",
        Value::Bool(_) => kind == "boolean",
        Value::Number(number) => kind == "number" || kind == "integer" && !number.is_f64(),
        Value::String(_) => kind == "string",
        Value::Array(_) => kind == "array",
        Value::Object(_) => kind == "object",
    };
    let kind = &schema["type"];
    let has_type =
        kind.is_null() || is_of(kind) || listed("type").is_some_and(|it| it.iter().any(is_of));
    let mut required = listed("required").into_iter().flatten();
    if !has_type
        || listed("enum").is_some_and(|values| !values.contains(value))
        || value.is_object() && required.any(|name| value.get(name.as_str().unwrap()).is_none())
    {
        return Err(format!("{value} is not {schema}"));
    }

    for item in value.as_array().into_iter().flatten() {
        check(document, &schema["items"], item)?;
    }
    if let (Some(properties), Some(fields)) = (schema.get("properties"), value.as_object()) {
        for (name, field) in fields {
            let missing = || format!("the field {name} is missing from openapi.json");
            check(document, properties.get(name).ok_or_else(missing)?, field)?;
        }
    }
    Ok(())
}
