//! A topic's configuration.

use anyhow::Result;
use client::cluster::missing;
use client::configs::values::Values;
use client::configs::{self, Resource};

use super::frame;
use crate::failure::needing;
use crate::pages::configs::tables;
use crate::request::Request;
use crate::response::Response;
use crate::url::Url;

pub(crate) fn settings(request: &Request<'_>, topic: &str) -> Result<Response> {
    let resource = Resource::Topic(topic.to_owned());
    let mut cluster = request.cluster()?;
    let entries = configs::describe(&mut cluster, &resource)
        .map_err(|error| missing::explain(&mut cluster, topic, error));
    let entries = needing("DESCRIBE_CONFIGS on the topic", entries)?;
    let values = Values { resource: &resource, entries: &entries };
    let alter = Url::of(&["topics", topic, "alter"]);
    Ok(tables::settings(request, frame(topic), values, &alter).into())
}
