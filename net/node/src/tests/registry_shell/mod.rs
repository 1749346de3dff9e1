//! The schema registry in whole nodes, without HTTP.

mod clusters;
mod one_node;

use std::time::Duration;

use engine::rt::Rt;
use net_core::calls::connections::Principal;
use registry_service::{Caller, Registry, Request, Response};

/// A simulated node opens no port for the registry.
pub(super) const REGISTRY: &str = "odradek.registry.listener=127.0.0.1:0";

/// Makes a call such as `GET /subjects`, as the admin.
async fn call(registry: &Registry, line: &str, body: &str) -> Response {
    let (method, target) = line.split_once(' ').expect("a method and a target");
    let (method, target, body) = (method.to_owned(), target.to_owned(), body.into());
    let caller = Caller {
        principal: Principal::user("admin"),
        groups: Default::default(),
        host: [127, 0, 0, 1].into(),
    };
    registry.call(Request { method, target, body, ..Request::default() }, caller).await
}

pub(super) async fn by_id(registry: &Registry, id: i32) -> Response {
    call(registry, &format!("GET /schemas/ids/{id}"), "").await
}

/// The body with a schema that contains `<name>`. All such schemas are compatible.
fn schema(name: &str) -> String {
    let text = format!(r#"{{"type":"record","name":"R","doc":"<{name}>","fields":[]}}"#);
    format!(r#"{{"schema":{text:?}}}"#)
}

/// Registers a version of `t-value`, and returns its id.
pub(super) async fn register(registry: &Registry, name: &str) -> Result<i32, Response> {
    let response = call(registry, "POST /subjects/t-value/versions", &schema(name)).await;
    let id = response.body.strip_circumfix(r#"{"id":"#, '}');
    id.and_then(|it| it.parse().ok()).ok_or(response)
}

pub(super) async fn until_status(rt: &Rt, registry: &Registry, id: i32, status: u16) {
    while by_id(registry, id).await.status != status {
        rt.sleep(Duration::from_millis(100)).await;
    }
}
