//! Who may do what. Kafka has no ACLs on subjects, so a subject has those of its topic.

/// The ACL operations that the registry checks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    Describe,
    Write,
    Delete,
    DescribeConfigs,
    AlterConfigs,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resource<'a> {
    Cluster,
    Topic(&'a str),
}

/// The ACLs of a request's principal. Lists call this for each subject, so a denial is no event to log.
pub trait Permissions {
    fn allows(&self, operation: Operation, resource: Resource<'_>) -> bool;
}
