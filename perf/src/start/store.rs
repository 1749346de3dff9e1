//! A directory as the object store of started brokers. Kafka uses it through Aiven's plug-in.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result};

use super::{Broker, Places, Program, StartSpec, kafka};
use crate::workload::Tier;

impl Broker {
    /// Like [`Broker::start`], with a store that all brokers share.
    pub(crate) fn start_tiered(
        spec: &StartSpec,
        brokers: u32,
        settings: &[String],
        places: &Places,
        tier: Tier,
    ) -> Result<Self> {
        let mut broker = Self::prepare(spec, settings, places)?;
        let bucket = fs::canonicalize(broker.home.path())?.join("bucket");
        fs::create_dir(&bucket).with_context(|| bucket.display().to_string())?;
        // The user's settings come last, and so override these settings.
        broker.spec.settings.splice(0..0, store_settings(&spec.program, &bucket, places)?);
        let broker = broker.launch(brokers, &|_| Vec::new())?;
        if tier == Tier::Down {
            // A file in the directory's place fails every request, even for root.
            fs::rename(&bucket, bucket.with_extension("away"))?;
            fs::write(&bucket, "")?;
        }
        Ok(broker)
    }
}

fn store_settings(program: &Program, bucket: &Path, places: &Places) -> Result<Vec<String>> {
    let bucket = bucket.display();
    let mut settings = match program {
        Program::Odradek(_) => vec![
            format!("odradek.tier.url=file://{bucket}"),
            // Each round deletes its topic, whose objects would fill the disk.
            "odradek.tier.delete.grace.ms=0".to_owned(),
        ],
        Program::Kafka(_) => {
            let plugin = kafka::plugin(&places.home)?;
            let mut settings = vec![
                format!("remote.log.storage.manager.class.path={}/*", plugin.display()),
                format!("remote.log.metadata.manager.listener.name={}", places.protocol()),
                format!("rsm.config.storage.root={bucket}"),
            ];
            settings.extend(PLUGIN.iter().map(|it| (*it).to_owned()));
            settings
        }
    };
    settings.extend(BOTH.iter().map(|it| (*it).to_owned()));
    Ok(settings)
}

const BOTH: &[&str] = &[
    "rlmm.config.remote.log.metadata.topic.replication.factor=1",
    "rlmm.config.remote.log.metadata.topic.min.isr=1",
    "log.retention.check.interval.ms=500",
];

const PLUGIN: &[&str] = &[
    "remote.log.storage.system.enable=true",
    "remote.log.storage.manager.class.name=io.aiven.kafka.tieredstorage.RemoteStorageManager",
    "rsm.config.storage.backend.class=io.aiven.kafka.tieredstorage.storage.filesystem.FileSystemStorage",
    "rsm.config.chunk.size=4194304",
    // Without a cache, the plug-in reads a whole chunk for each fetch.
    "rsm.config.fetch.chunk.cache.class=io.aiven.kafka.tieredstorage.fetch.cache.MemoryChunkCache",
    "rsm.config.fetch.chunk.cache.size=134217728",
    "rsm.config.fetch.chunk.cache.prefetch.max.size=8388608",
    // Kafka polls for segments to upload, by default every 30 s.
    "remote.log.manager.task.interval.ms=100",
    "log.initial.task.delay.ms=500",
];
