//! DescribeAcls (29), v1–3: access control entries that a filter matches, by resource.

use std::sync::Arc;

use lean::SortedMap;
use net_core::conn::reply::Reply;
use net_core::error_codes::Failure;
use replication::controller::acls::AclFilter;
use replication::image::Acl;
use wire::msg::describe_acls::{
    AclDescription, DescribeAclsRequest, DescribeAclsResource, DescribeAclsResponse,
};

use super::Cx;

pub(super) async fn handle(cx: &Cx, request: DescribeAclsRequest<'_>) -> Reply {
    let throttle_time_ms = cx.throttle_ms();
    let filter = AclFilter {
        resource_type: request.resource_type_filter,
        resource_name: request.resource_name_filter.map(str::to_owned),
        pattern_type: request.pattern_type_filter,
        principal: request.principal_filter.map(str::to_owned),
        host: request.host_filter.map(str::to_owned),
        operation: request.operation,
        permission_type: request.permission_type,
    };
    let permitted = cx.has_authorizer().and_then(|()| filter.check().map_err(Failure::from));
    if let Err(failure) = permitted {
        return cx.reply(&DescribeAclsResponse {
            throttle_time_ms,
            error_code: failure.code.into(),
            error_message: failure.message.as_deref(),
            ..DescribeAclsResponse::default()
        });
    }
    let (image, mut found, mut pace) = (cx.image(), Vec::new(), cx.core.rt.pace());
    for acl in filter.candidates(image.acls()) {
        if filter.matches(acl) {
            found.push(Arc::clone(acl));
        }
        pace.visit(1).await;
    }
    cx.claim(found.len()).await;
    cx.reply_sized(found.len(), move |encoder| {
        found.sort_by_key(|acl| acl.id);
        encoder.encode(&DescribeAclsResponse {
            throttle_time_ms,
            resources: by_resource(&found).into(),
            ..DescribeAclsResponse::default()
        })
    })
    .await
}

fn by_resource(found: &[Arc<Acl>]) -> Vec<DescribeAclsResource<'_>> {
    let mut resources: SortedMap<(i8, &str, i8), Vec<&Acl>> = SortedMap::new();
    for acl in found {
        let resource = (acl.resource_type, &*acl.resource_name, acl.pattern_type);
        resources.entry(resource).or_default().push(acl);
    }
    let resources = resources.iter().map(|((resource_type, resource_name, pattern_type), acls)| {
        let acls = acls.iter().map(|acl| AclDescription {
            principal: &acl.principal,
            host: &acl.host,
            operation: acl.operation,
            permission_type: acl.permission_type,
        });
        DescribeAclsResource {
            resource_type: *resource_type,
            resource_name,
            pattern_type: *pattern_type,
            acls: acls.collect(),
        }
    });
    resources.collect()
}
