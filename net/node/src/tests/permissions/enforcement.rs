//! Nodes without an authorizer, and controllers that cannot know their cluster's ACLs yet.

use std::net::SocketAddr;
use std::time::Duration;

use engine::rt::Rt;
use engine::rt::sim::Crash;
use wire::api_key::ApiKey;
use wire::error_code::ErrorCode;
use wire::msg::create_acls::{AclCreation, CreateAclsRequest, CreateAclsResponse};

use super::cluster::{BOTH, BROKER, Cluster, log_in};
use super::kafka::Route;
use super::walk::{mismatch, requests};
use crate::testing::{Client, Whole};
use crate::tests::acls::AUTHORIZER;

const NO_AUTHORIZER: &str = "authorizer.class.name=";
const OPEN: &str = "allow.everyone.if.no.acl.found=true";

async fn create_acl(client: &mut Client) -> ErrorCode {
    let acl = AclCreation {
        resource_type: 2,
        resource_name: "t",
        resource_pattern_type: 3,
        principal: "User:anna",
        host: "*",
        operation: 3,
        permission_type: 3,
    };
    let request = CreateAclsRequest { creations: vec![acl].into() };
    let code = client.call(ApiKey::CreateAcls, 3, &request, |cur| {
        let response = CreateAclsResponse::decode(cur, 3).expect("a response");
        ErrorCode(response.results.first().expect("one entry").error_code)
    });
    code.await.expect("a response")
}

#[test]
fn a_node_does_not_start_without_the_authorizer_of_its_cluster() {
    let mut node = Whole::start(3, 1, &[AUTHORIZER, "super.users=User:ANONYMOUS"]);
    node.stop();
    node.set(&[NO_AUTHORIZER]);
    assert!(!node.try_boot() && node.why().contains("only super users"), "{}", node.why());
    node.set(&[AUTHORIZER]);
    node.boot();
    let add = |rt: Rt, addr: SocketAddr| async move {
        create_acl(&mut Client::connect(&rt, addr).await).await
    };
    assert_eq!(node.run(add), ErrorCode::NONE);
    node.stop();
    node.set(&[NO_AUTHORIZER, OPEN]);
    assert!(!node.try_boot() && node.why().contains("has 1 ACL"), "{}", node.why());
}

#[test]
fn a_rolling_restart_switches_the_authorizer_on_and_the_first_acl_waits_for_its_end() {
    let mut cluster = Cluster::new(&[BOTH, BROKER], &[""; 0]);
    cluster.settings.push(NO_AUTHORIZER.to_owned());
    cluster.start_all();
    let addr = cluster.broker(0);
    for (node, settings, code) in [
        (0, &[][..], ErrorCode::POLICY_VIOLATION),
        // A crash in the middle of the change, after which the node has its old settings.
        (1, &[NO_AUTHORIZER], ErrorCode::POLICY_VIOLATION),
        (1, &[], ErrorCode::NONE),
    ] {
        cluster.settings = settings.iter().map(|it| (*it).to_owned()).collect();
        cluster.crash(node, Crash::Kill);
        cluster.start(node);
        cluster.pass(Duration::from_secs(5));
        let found =
            cluster.run(async move |rt| create_acl(&mut log_in(&rt, addr, "admin").await).await);
        assert_eq!(found, code, "node {node} with {settings:?}");
    }
}

#[test]
fn a_voter_with_a_wiped_disk_takes_no_peer_without_a_login_for_a_node() {
    let mut cluster = Cluster::new(&[BOTH; 3], &[""; 0]);
    let map = "listener.security.protocol.map=CLIENT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT";
    cluster.settings = [map, OPEN, "super.users=User:ANONYMOUS"].map(Into::into).into();
    cluster.start_all();
    cluster.kill_all();
    cluster.settings.pop();
    cluster.remove_dir(0, "/data");
    cluster.start(0);
    cluster.pass(Duration::from_secs(2));
    let addr = cluster.controller(0);
    let wrong = cluster.run(async move |rt| {
        let mut all = requests(Route::Controller).into_iter();
        let (vote, _) = all.find(|(request, _)| request.key == ApiKey::Vote).expect("listed");
        let response = vote.send(&Client::connect(&rt, addr).await).await;
        mismatch(&vote, response, Some(ErrorCode::UNKNOWN_SERVER_ERROR))
    });
    assert_eq!(wrong, None);
    (1..3).for_each(|node| cluster.start(node));
    cluster.pass(Duration::from_secs(20));
    assert!(cluster.has_vote(0));
}
