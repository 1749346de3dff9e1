//! The schema of `framed` loads, in the registry of an Odradek broker.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use wire::msg::schema_registry::SchemaRegistryRequest;

use crate::control::Control;

/// Registers a schema for the values of `topic`. Returns the prefix that names it.
pub(crate) fn register(control: &mut Control, topic: &str) -> Result<Vec<u8>> {
    let target = format!("/subjects/{topic}-value/versions");
    let response = call(control, "POST", &target, br#"{"schema":"\"bytes\""}"#)
        .context("a framed load needs an Odradek broker with odradek.registry.listener")?;
    let response: serde_json::Value = serde_json::from_str(&response)?;
    let id = response["id"].as_i64().context("the schema registry's response has no id")?;
    Ok(std::iter::once(0).chain(i32::try_from(id)?.to_be_bytes()).collect())
}

/// Deletes what [`register`] has registered.
pub(crate) fn delete(control: &mut Control, topic: &str) -> Result<()> {
    for query in ["", "?permanent=true"] {
        call(control, "DELETE", &format!("/subjects/{topic}-value{query}"), b"")?;
    }
    Ok(())
}

/// Retries while the registry starts.
fn call(control: &mut Control, method: &str, target: &str, body: &[u8]) -> Result<String> {
    let deadline = Instant::now() + START_TIMEOUT;
    loop {
        let response = control.call(&SchemaRegistryRequest { method, target, body })?;
        ensure!(response.error_code == 0, "{}", response.error_message.unwrap_or("it is off"));
        let text = String::from_utf8_lossy(response.body).into_owned();
        if response.status == 200 {
            return Ok(text);
        }
        ensure!(response.status >= 500 && Instant::now() < deadline, "{method} {target}: {text}");
        std::thread::sleep(Duration::from_millis(50));
    }
}

const START_TIMEOUT: Duration = Duration::from_secs(30);
