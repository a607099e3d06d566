//! The OpenAPI document of a node: the routes in `openapi.json`, and those of the admin API.

use axum::Json;
use serde_json::Value;

pub(super) async fn document() -> Json<Value> {
    let parsed = |text| serde_json::from_str(text).expect("a test parses both documents");
    let mut document: Value = parsed(raft_admin::server::OPENAPI);
    if let Some(Value::Object(paths)) = document.get_mut("paths") {
        let mounted = |(path, item): (String, _)| (format!("/raft{path}"), item);
        // This server has neither typed commands nor a `Replicated` state.
        paths.retain(|path, _| !["/shape", "/dropped-fields"].contains(&path.as_str()));
        *paths = std::mem::take(paths).into_iter().map(mounted).collect();
    }
    merge(&mut document, parsed(include_str!("openapi.json")));
    Json(document)
}

fn merge(into: &mut Value, from: Value) {
    match (into, from) {
        (Value::Object(into), Value::Object(from)) => {
            for (name, value) in from {
                merge(into.entry(name).or_insert(Value::Null), value);
            }
        }
        (into, from) => *into = from,
    }
}
