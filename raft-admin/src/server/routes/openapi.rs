//! The OpenAPI documents of a node and of a host.

use axum::Json;
use serde_json::{Map, Value, json};

/// The OpenAPI 3.1 document of the admin API, as JSON. Its paths are relative to the place where the API is mounted.
///
/// That place itself redirects to the web UI. It is not listed, because a path cannot be empty, and `/` is a different URL.
pub const OPENAPI: &str = include_str!("openapi.json");

/// The paths and components that only a host has.
const OF_HOST: &str = include_str!("openapi-host.json");
/// The paths that a host serves both for itself and for each group.
const OF_BOTH: [&str; 7] = [
    "/history",
    "/page",
    "/page.css",
    "/page.js",
    "/ui/{file}",
    "/nodes",
    "/openapi.json",
];
/// The paths that `raft-service` adds, for the whole process.
const OF_SERVICE: [&str; 2] = ["/shape", "/dropped-fields"];

/// The routes of a host, and those of a node below `/groups/{group}`.
pub(super) async fn of_host() -> Json<Value> {
    let parsed = |text| serde_json::from_str(text).expect("a test parses both documents");
    let (mut document, host): (Value, Value) = (parsed(OPENAPI), parsed(OF_HOST));
    if let Some(Value::Object(paths)) = document.get_mut("paths") {
        for (path, item) in std::mem::take(paths) {
            if OF_SERVICE.contains(&path.as_str()) {
                paths.insert(path, item);
                continue;
            }

            let below = format!("/groups/{{group}}{path}");
            paths.insert(below, for_group(item.clone()));
            if OF_BOTH.contains(&path.as_str()) {
                paths.insert(path, item);
            }
        }
    }
    for part in ["/paths", "/components/parameters", "/components/schemas"] {
        let more = host.pointer(part).and_then(Value::as_object);
        if let Some(Value::Object(all)) = document.pointer_mut(part) {
            all.extend(more.cloned().unwrap_or_default());
        }
    }
    Json(document)
}

/// Gives the operations of a path the parameter `group`, and ids of their own: `status` becomes `groupStatus`.
fn for_group(mut item: Value) -> Value {
    let operations = item.as_object_mut().into_iter().flat_map(Map::values_mut);
    for operation in operations.filter_map(Value::as_object_mut) {
        if let Some(Value::String(id)) = operation.get_mut("operationId")
            && let Some((first, rest)) = id.split_at_checked(1)
        {
            *id = format!("group{}{rest}", first.to_ascii_uppercase());
        }
        if let Value::Array(parameters) = operation.entry("parameters").or_insert(json!([])) {
            parameters.push(json!({"$ref": "#/components/parameters/group"}));
        }
    }
    item
}
