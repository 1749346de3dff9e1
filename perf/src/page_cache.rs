//! Drops the page cache for workloads whose reads must come from the disk.

use std::fs::{self, File};
use std::net::{SocketAddr, UdpSocket};

use anyhow::{Context, Result, ensure};

/// Fails early if this process cannot drop the page cache of these brokers, before gigabytes are
/// written for an invalid measurement.
pub(crate) fn check(brokers: impl IntoIterator<Item = SocketAddr>) -> Result<()> {
    for address in brokers {
        ensure!(
            is_here(address),
            "the workload must read from the disk, but the page cache of the broker at {address} \
             is another machine's: run it there"
        );
    }
    File::options().write(true).open(DROP_CACHES).map(drop).context(NEEDS)
}

/// Drops the kernel's page cache.
pub(crate) fn drop_page_cache() -> Result<()> {
    // Sync first, because only clean pages can be dropped.
    rustix::fs::sync();
    fs::write(DROP_CACHES, "3").context(NEEDS)
}

/// Whether an address belongs to this machine, tested by binding to it.
fn is_here(mut address: SocketAddr) -> bool {
    address.set_port(0);
    UdpSocket::bind(address).is_ok()
}

const DROP_CACHES: &str = "/proc/sys/vm/drop_caches";
const NEEDS: &str = "the workload must read from the disk, and dropping the page cache needs \
                     root (in a container, a privileged one)";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cache_of_another_machine_cannot_be_dropped() {
        // This address is reserved for documentation, so no machine has it.
        let elsewhere = "192.0.2.1:9092".parse().expect("an address");
        let error = check([elsewhere]).expect_err("it is not here").to_string();
        assert!(error.contains("192.0.2.1:9092") && error.contains("run it there"), "{error}");
        assert!(is_here("127.0.0.1:9092".parse().expect("an address")));
    }
}
