//! Amazon's sources of temporary keys, and the reasons for which a source rejects an identity.

use jiff::{SignedDuration, Timestamp};

use super::*;
use crate::cloud::amazon::Source;
use crate::cloud::guard::{Guard, Route};

/// A time that is this many seconds from now, as Amazon writes it.
fn expiration(seconds: i64) -> String {
    format!("{:.0}", Timestamp::now() + SignedDuration::from_secs(seconds))
}

fn keys(seconds: i64) -> String {
    let end = expiration(seconds);
    format!(r#"{{"AccessKeyId":"ASIA1","SecretAccessKey":"s","Token":"T","Expiration":"{end}"}}"#)
}

fn token_file() -> tempfile::NamedTempFile {
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(file.path(), "hush\n").expect("a file");
    file
}

fn pod(file: &tempfile::NamedTempFile) -> CloudConfig {
    let (url, token_file) =
        ("http://pod.invalid/keys".to_owned(), file.path().display().to_string());
    CloudConfig { credentials: Credentials::Pod { url, token_file }, ..amazon() }
}

#[tokio::test]
async fn keys_serve_in_their_last_minutes_while_their_source_is_down() {
    let (file, store) = (token_file(), Script::new(&[(204, "")]));
    let agent = Script::new(&[(200, &keys(240)), (503, "")]);
    let cloud = Cloud::with_transport(&pod(&file), |_, is_endpoint, _| {
        Ok(HttpClient::new(if is_endpoint { store.clone() } else { agent.clone() }))
    });
    let cloud = cloud.expect("a client");
    for _ in 0..2 {
        call(&cloud, "a", Action::Delete).await.expect("deleted");
        // The library's own cache would request new keys after this time.
        tokio::time::sleep(std::time::Duration::from_millis(110)).await;
    }
    let sent = store.sent();
    assert!(sent.len() == 2 && sent.iter().all(|it| it.contains("Credential=ASIA1/")), "{sent:?}");
    assert!(sent[1].contains("x-amz-security-token: T\n"), "{sent:?}");
    assert_eq!(agent.sent(), ["GET http://pod.invalid/keys\nauthorization: hush\n"]);
}

#[tokio::test]
async fn the_agent_gets_its_header_as_written_and_one_request_for_keys_that_seem_expired() {
    for (header, seconds) in [("Basic hush", 3600), ("Bearer hush", 3600), ("hush", -60)] {
        let (file, store) = (token_file(), Script::new(&[(204, "")]));
        std::fs::write(file.path(), format!("{header}\n")).expect("a file");
        let agent = Script::new(&[(200, &keys(seconds))]);
        let cloud = Cloud::with_transport(&pod(&file), |_, is_endpoint, _| {
            Ok(HttpClient::new(if is_endpoint { store.clone() } else { agent.clone() }))
        });
        let cloud = cloud.expect("a client");
        for _ in 0..3 {
            call(&cloud, "a", Action::Delete).await.expect(header);
        }
        let expected = format!("GET http://pod.invalid/keys\nauthorization: {header}\n");
        assert_eq!(agent.sent(), [expected]);
    }
}

#[tokio::test]
async fn each_of_amazons_sources_gets_its_own_requests() {
    let (file, json) = (token_file(), keys(3600));
    let xml = format!(
        "<Credentials><SessionToken>T</SessionToken><SecretAccessKey>s</SecretAccessKey>\
         <Expiration>{}</Expiration><AccessKeyId>ASIA1</AccessKeyId></Credentials>",
        expiration(3600)
    );
    let web = Source::WebIdentity { role: "arn:r/a".to_owned(), token_file: file.path().into() };
    for (source, responses, last) in [
        (web, vec![(200, &*xml)], "&RoleArn=arn%3Ar/a&WebIdentityToken=hush"),
        (Source::Container { token_file: None }, vec![(200, &*json)], "GET http://a.invalid/\n"),
        (
            Source::Instance,
            vec![(200, "session"), (200, "role\n"), (200, &*json)],
            "/iam/security-credentials/role\nx-aws-ec2-metadata-token: session\n",
        ),
    ] {
        let (url, script) = ("http://a.invalid", Script::new(&responses));
        let endpoint = Route::new(url, HttpClient::new(script.clone())).expect("a URL");
        let guard = Guard { endpoint, source: None, explain: crate::cloud::s3::explain };
        let (token, life) = source.fetch(url, &guard).await.expect(last);
        assert_eq!(token.access_key, Some(("ASIA1".to_owned(), "s".to_owned())));
        assert!(token.text == "T" && life.as_secs() > 0 && life.as_secs() <= 3600);
        let sent = script.sent();
        assert!(sent.len() == responses.len() && sent[sent.len() - 1].ends_with(last), "{sent:?}");
    }
}

#[tokio::test]
async fn a_rejected_identity_is_reported_with_its_code_and_no_other_text() {
    let file = token_file();
    for (status, body, shown) in [
        (
            401,
            r#"{"error":"invalid_client","error_codes":[700213],"error_description":"hush"}"#,
            "401 AADSTS700213; give the identity a federated credential",
        ),
        (400, r#"{"error":"invalid_request","error_description":"hush"}"#, "400 invalid_request;"),
        (
            403,
            "<Error><Code>AccessDenied</Code><Message>hush</Message></Error>",
            "403 AccessDenied;",
        ),
        (403, r#"{"error":{"code":403,"status":"PERMISSION_DENIED"}}"#, "403 PERMISSION_DENIED;"),
        (400, r#"{"error":"hush.1 is wrong"}"#, "credentials: 400; check"),
        (200, r#"{"Code":"AssumeRoleUnauthorizedAccess"}"#, "AssumeRoleUnauthorizedAccess"),
    ] {
        let cloud = Script::new(&[(status, body)]).open(&pod(&file));
        let error = call(&cloud, "a", Action::Delete).await.expect_err(shown);
        assert!(error.message.contains(shown) && !error.message.contains("hush"), "{error}");
    }
}

#[test]
fn a_key_that_is_ignored_in_the_file_is_kept_for_the_log() {
    let file = tempfile::NamedTempFile::new().expect("a file");
    let text = "[default]\naws_access_key_id=A\naws_secret_access_key=hush\nregion=eu-west-1\n";
    std::fs::write(file.path(), text).expect("a file");
    let config = CloudConfig { credentials: Credentials::File(file.path().into()), ..amazon() };
    let warnings = Script::new(&[]).open(&config).file_warnings().join("\n");
    assert!(warnings.starts_with("line 4: region is ignored"), "{warnings}");
}
