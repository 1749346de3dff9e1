//! Keeps this broker from joining Apache Kafka clusters that use features it does not support.

use replication::image::Image;

/// Rejects unsupported features that the metadata reveals.
pub(super) fn check_metadata(image: &Image) -> Result<(), String> {
    if let Some(broker) = image.brokers().iter().find(|it| it.migrating_zk && !it.fenced) {
        return Err(format!(
            "broker {} still uses ZooKeeper; finish the migration to KRaft with Kafka 3.9 first",
            broker.id
        ));
    }
    Ok(())
}
