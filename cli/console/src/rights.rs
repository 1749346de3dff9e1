//! What the ACLs must allow for a route.

/// A topic or a group is the first name in the route's path. Any one of the operations is enough.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Right {
    /// The page shows what the user may see, or its parameters name the resource.
    Login,
    /// DESCRIBE on the cluster, for a page that is made from the status.
    Status,
    Cluster(&'static [Operation]),
    Topic(&'static [Operation]),
    Group(&'static [Operation]),
}

/// Kafka's `AclOperation`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Operation {
    Read = 3,
    Write = 4,
    Delete = 6,
    Alter = 7,
    Describe = 8,
    DescribeConfigs = 10,
    AlterConfigs = 11,
}
