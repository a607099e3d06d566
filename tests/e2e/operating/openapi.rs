//! The OpenAPI document that a node serves has every route and no other, and every field of the responses.

use std::collections::BTreeSet;

use axum::body::{Body, to_bytes};
use axum::extract::Request;
use raft_admin::http::HttpClient;
use serde_json::Value;

use super::routes::{documented, served};
use super::text::page;
use crate::cluster::Cluster;
use crate::common::{http, unhurried};

/// The operations with JSON responses whose requests need a body, and those that are not tried.
const BODIES: [(&str, Option<&str>); 10] = [
    ("batch", Some(r#"[{"key": "other", "value": ""}]"#)),
    ("changeMembers", Some(r#"{"set_priority": [[1, 7]]}"#)),
    ("changeSettings", Some(r#"{"reads_max": 777}"#)),
    ("transfer", Some(r#"{"to": 1}"#)),
    ("put", Some("value")),
    ("announce", None),
    ("bootstrap", None),
    ("restore", None),
    ("checkRestore", None),
    ("previewRestore", None),
];

#[tokio::test]
async fn the_document_of_kv_has_its_methods_and_permissions() {
    let mut cluster = Cluster::running(1, |config| {
        unhurried(config);
        config.https = true;
        config.access.read_token = "read".into();
        config.access.write_token = "write".into();
        config.access.operate_token = "operate".into();
    })
    .await;
    let config = cluster.config(1);
    let client = HttpClient::trusting(&config.raft.tls.unwrap().authorities, None).unwrap();

    let request = Request::get(cluster.url(1) + "/openapi.json");
    let request = request.header("authorization", "Bearer read");
    let response = client.send(request.body(Body::empty()).unwrap()).await;
    let body = to_bytes(response.unwrap().into_body(), 1 << 20).await;
    let document: Value = serde_json::from_slice(&body.unwrap()).unwrap();

    let operations = operations(&document, "");
    let mut described = BTreeSet::from_iter(operations.iter().map(Operation::route));
    // No path of the document can name the mount point.
    described.insert(("GET", "/raft", "none"));
    let url = |path: &str| cluster.url(1) + &path.replace(['{', '}'], "");
    assert_eq!(described, served(&client, url, &described).await);

    described.retain(|(_, path, _)| !path.starts_with("/raft"));
    assert_eq!(described, documented(&page("../raft-kv/http-api.md")));
    cluster.stop_all().await.unwrap();
}

#[tokio::test]
async fn the_document_of_kv_has_every_field_of_its_responses() {
    let mut cluster = Cluster::running(1, unhurried).await;
    let ask = |method: &str, path: &str, body: &str| {
        let (status, _, text) = http((method, &(cluster.url(1) + path)), &[], body);
        assert_eq!(status, 200, "{method} {path}: {text}");
        serde_json::from_str::<Value>(&text).unwrap()
    };
    ask("PUT", "/kv/listed", "value");
    let document = ask("GET", "/openapi.json", "");
    assert_is_well_formed(&document, &document);

    for Operation {
        method,
        path,
        facts,
    } in operations(&document, "")
    {
        let schema = &facts["responses"]["200"]["content"]["application/json"]["schema"];
        let body = BODIES.iter().find(|(id, _)| facts["operationId"] == *id);
        if let Some(body) = body.map_or(Some(""), |(_, body)| *body)
            && !schema.is_null()
        {
            let response = ask(&method, &path.replace(['{', '}'], ""), body);
            let checked = check(&document, schema, &response);
            assert_eq!(checked, Ok(()), "{method} {path}");
        }
    }
    cluster.stop_all().await.unwrap();
}

pub(super) struct Operation<'a> {
    pub(super) method: String,
    pub(super) path: String,
    pub(super) facts: &'a Value,
}

impl Operation<'_> {
    /// The method, the path and the permission.
    pub(super) fn route(&self) -> (&str, &str, &str) {
        let permission = self.facts["x-permission"].as_str().unwrap();
        (&self.method, &self.path, permission)
    }
}

/// The operations of an API that is mounted at `mount`.
pub(super) fn operations<'a>(document: &'a Value, mount: &str) -> Vec<Operation<'a>> {
    let mut operations = Vec::new();
    for (path, item) in document["paths"].as_object().unwrap() {
        for (method, facts) in item.as_object().unwrap() {
            operations.push(Operation {
                method: method.to_uppercase(),
                path: format!("{mount}{path}"),
                facts,
            });
        }
    }
    operations
}

fn target<'a>(document: &'a Value, reference: &str) -> &'a Value {
    document.pointer(&reference[1..]).expect(reference)
}

/// Every reference resolves, and every integer has a size: without one, a generated client has 32 bits for an id.
pub(super) fn assert_is_well_formed(document: &Value, part: &Value) {
    if let Some(reference) = part["$ref"].as_str() {
        assert!(target(document, reference).is_object());
    }
    if part["type"] == "integer" || part["type"][0] == "integer" {
        let is_small = part["maximum"].as_u64().is_some_and(|it| it < 1 << 31);
        let format = if is_small { "int32" } else { "int64" };
        assert_eq!(part["format"], format, "{part}");
    }

    let fields = part.as_object().into_iter().flat_map(|it| it.values());
    for inner in fields.chain(part.as_array().into_iter().flatten()) {
        assert_is_well_formed(document, inner);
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
