//! Reading and changing the settings of a running node.

use raft_core::config::Config;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

/// Settings by name, with values as in the configuration file: `{"election_timeout": "500ms"}`. `null` turns an
/// optional setting off.
pub type SettingValues = Map<String, Value>;

/// The settings of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SettingsReport {
    /// The node.
    pub node: u64,
    /// All settings, in the order of their documentation.
    pub settings: Vec<SettingReport>,
}

/// One setting of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SettingReport {
    /// The name.
    pub name: String,
    /// The value, as in the configuration file. `null` if an optional setting is off.
    pub value: Value,
    /// Whether changing the value requires a restart.
    pub needs_restart: bool,
}

/// The response to a change of a node's settings. The new values last until the node stops.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SettingsChanged {
    /// The node.
    pub node: u64,
    /// Each changed setting with its old and new value: `election_timeout 300ms -> 500ms`.
    pub changed: Vec<String>,
}

/// Returns `config` with the settings in `values` replaced.
///
/// # Errors
/// If a setting does not exist, or its value is invalid. The text names the setting.
pub fn with_values(config: &Config, values: SettingValues) -> Result<Config, String> {
    let all = serde_json::to_value(config).map_err(|error| error.to_string())?;
    let Value::Object(mut all) = all else {
        return Err("settings have names".into()); // They always do.
    };
    for (name, value) in values {
        // A number for a setting that is a string lacks its unit. Passing it as a string gives an
        // error with an example.
        let value = match value {
            Value::Number(number) if all.get(&name).is_some_and(Value::is_string) => {
                number.to_string().into()
            }
            value => value,
        };
        // Validate each setting alone, because serde's error does not name the setting.
        let alone = Value::Object(Map::from_iter([(name.clone(), value.clone())]));
        serde_json::from_value::<Config>(alone).map_err(|error| format!("{name}: {error}"))?;
        all.insert(name, value);
    }
    serde_json::from_value(Value::Object(all)).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn changed(values: Value) -> Result<Config, String> {
        let Value::Object(values) = values else {
            panic!("{values} has no names");
        };
        with_values(&Config::default(), values)
    }

    #[test]
    fn some_values_change_and_the_others_stay() {
        let config = changed(json!({"snapshot_interval": "5m", "reads_max": 7})).unwrap();
        let mut expected = Config::default();
        expected.snapshot_interval = Some(std::time::Duration::from_secs(300));
        expected.reads_max = 7;
        assert_eq!(config, expected);
        let values = SettingValues::from_iter([("snapshot_interval".into(), Value::Null)]);
        expected.snapshot_interval = None;
        assert_eq!(with_values(&config, values).unwrap(), expected);
    }

    #[test]
    fn an_error_names_the_setting() {
        let error = changed(json!({"election_timeout": 500})).unwrap_err();
        assert!(error.starts_with("election_timeout: "), "{error}");
        assert!(error.contains("for example \"150ms\""), "{error}");
        let error = changed(json!({"reads_max": 7, "read_max": 7})).unwrap_err();
        assert!(error.contains("unknown field `read_max`"), "{error}");
    }
}
