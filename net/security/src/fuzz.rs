//! Our own parsers get valid input with random damage. None may panic, and none may let a damaged login pass.
//! `PROPTEST_CASES` sets the number of inputs for each, and `PROPTEST_RNG_SEED` chooses other ones.

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::{Index, select};
use proptest::test_runner::RngSeed;

use crate::plain::Credentials;
use crate::scram::{Challenge, ClientFirst, Credential, Hash, ScramClient};
use crate::tls::{PrincipalRules, describe, principal_mistake, read_identity, read_trusted};

/// Positions in an input, each with the number of bytes to remove there and the bytes to insert.
#[derive(Clone, Debug)]
pub(crate) struct Damage(Vec<(Index, usize, Vec<u8>)>);

pub(crate) fn damage() -> impl Strategy<Value = Damage> {
    let inserted = prop_oneof![
        vec(any::<u8>(), 0..3),
        select(&b"\0\x01\x7f\x80\xff,=./\\\"$;*-0 "[..]).prop_map(|byte| vec![byte]),
        select(WORDS).prop_map(|word| word.as_bytes().to_vec()),
    ];
    let removed = select(&[0, 0, 1, 1, 1, 2, 7, usize::MAX][..]);
    vec((any::<Index>(), removed, inserted), 1..4).prop_map(Damage)
}

const WORDS: &[&str] = &[
    "é",
    "𝄞",
    "\r\n",
    "=2C",
    "/*",
    "null",
    "e308",
    "9223372036854775807",
    "-9223372036854775808",
    "ffffffffffffffff",
];

impl Damage {
    pub(crate) fn to(&self, valid: impl AsRef<[u8]>) -> Vec<u8> {
        let mut bytes = valid.as_ref().to_vec();
        for (place, removed, inserted) in &self.0 {
            let from = place.index(bytes.len() + 1);
            let to = from.saturating_add(*removed).min(bytes.len());
            bytes.splice(from..to, inserted.iter().copied());
        }
        bytes
    }

    pub(crate) fn to_text(&self, valid: &str) -> String {
        String::from_utf8_lossy(&self.to(valid)).into_owned()
    }
}

/// Runs a SCRAM login whose four messages pass through `carry`. Returns the user, or `None` if
/// either side rejects it.
fn scram(mut carry: impl FnMut(usize, Vec<u8>) -> Vec<u8>) -> Option<String> {
    let (hash, salt) = (Hash::Sha256, b"salt".to_vec());
    let salted = hash.salt_password("hers", &salt, 1);
    let credential = Credential::new(hash, salt, 1, &salted);
    let (mut client, first) = ScramClient::begin(hash, "a,b", "hers", 1);
    let first = carry(0, first);
    let first = ClientFirst::read(&first).ok()?;
    let (challenge, requested) = Challenge::new(hash, &first, &credential, 2);
    let proof = client.respond(&carry(1, requested)).ok()??;
    let signature = challenge.respond(&carry(2, proof)).ok()?;
    client.respond(&carry(3, signature)).ok().map(|_| first.user.clone())
}

#[test]
fn property_tests_have_a_fixed_seed() {
    let seed = ProptestConfig::default().rng_seed;
    assert!(matches!(seed, RngSeed::Fixed(_)), ".cargo/config.toml sets PROPTEST_RNG_SEED");
}

/// Lines of a broker's config file that contain a secret, split into the key and the rest.
const SECRET_LINES: &[(&str, &str)] = &[
    ("ssl.keystore.password", "=zebra7\n"),
    ("odradek.admin.token", " = ${env:A}zebra7${env:A} # old\n"),
    ("ssl.keystore.key", "=-----BEGIN KEY----- \\\n zebra7 \\\n -----END KEY-----\n"),
    (
        "listener.name.sasl_plaintext.plain.sasl.jaas.config",
        "=org.apache.kafka.common.security.plain.PlainLoginModule required \\\n username=\"${env:A}\" \\\n \
         password=\"zebra7\" user_a=\"zebra7\" user_b=\"${env:A}\";\n",
    ),
];

proptest! {
    #[test]
    fn fuzzed_files_keep_secrets_out_of_errors(damage in damage(), line in select(SECRET_LINES)) {
        let head = "listeners=SASL_PLAINTEXT://h:1\nsasl.enabled.mechanisms=PLAIN\n\
            sasl.mechanism.inter.broker.protocol=PLAIN\nconfig.providers=env\n\
            config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider\n";
        let text = [head.as_bytes(), line.0.as_bytes(), &damage.to(line.1)].concat();
        let file = tempfile::Builder::new().suffix(".properties").tempfile().expect("a file");
        std::fs::write(&file, &text).expect("writable");
        let builder = config::Config::builder().file(file.path());
        let said = match builder.environment([("A".to_owned(), "a".to_owned())]).build() {
            Ok(config) => format!("{:?}", config.inert()),
            Err(errors) => errors.to_string(),
        };
        prop_assert!(!said.contains("zebra7"), "{}", said);
    }

    #[test]
    fn fuzzed_plain_needs_the_password(damage in damage()) {
        let message = damage.to("alice\0alice\0hers");
        let passes = Credentials::read(&message).is_ok_and(|it| it.check(Some("hers")).is_ok());
        prop_assert!(!passes || message.ends_with(b"\0hers"));
    }

    #[test]
    fn fuzzed_scram_passes_only_undamaged(damage in damage(), damaged in 0..4_usize) {
        let mut is_whole = true;
        let user = scram(|step, message| {
            let carried = if step == damaged { damage.to(&message) } else { message.clone() };
            is_whole &= carried == message;
            carried
        });
        prop_assert_eq!(user.as_deref(), is_whole.then_some("a,b"));
    }

    #[test]
    fn fuzzed_jks_opens_only_undamaged(damage in damage()) {
        let valid = include_bytes!("../testdata/server.jks");
        let store = damage.to(valid);
        prop_assert_eq!(read_identity(&store, Some("secret1"), None).is_ok(), store == valid);
        // Without the store's password there is no checksum, so the damage reaches the entries.
        if let Ok(identity) = read_identity(&store, None, Some("secret1")) {
            let whole = read_identity(valid, Some("secret1"), None).expect("a store");
            prop_assert_eq!(identity.key, whole.key);
        }
    }

    #[test]
    fn fuzzed_certificates_and_rules_do_not_panic(damage in damage()) {
        let valid = read_trusted(include_bytes!("../testdata/ca.pem"), None).expect("a store");
        let subject = describe(&damage.to(&valid[0]).into()).map(|it| it.subject);
        drop(principal_mistake(&damage.to_text(r"User:CN=#140161+O=é\ ,2.5=#00")));
        drop(read_trusted(&damage.to(include_bytes!("../testdata/ca.pem")), None));
        if let Ok(rules) = PrincipalRules::read(&damage.to_text(r"RULE:^CN=([a-z]+)\/?.*$/$1@x/L,DEFAULT")) {
            drop(rules.apply("CN=alice,O=é"));
            drop(rules.apply(&subject.unwrap_or_default()));
        }
    }

    #[test]
    fn fuzzed_jaas_lines_keep_the_password_out_of_errors(damage in damage()) {
        let line = damage.to_text(
            "org.apache.kafka.common.security.plain.PlainLoginModule required /* a */ username='a\\'b' \
             password=\"zebra7\";",
        );
        let read = config::client::read(|key| match key {
            "security.protocol" => Some("SASL_SSL".to_owned()),
            "sasl.mechanism" => Some("PLAIN".to_owned()),
            "sasl.jaas.config" => Some(line.clone()),
            _ => None,
        });
        prop_assert!(!read.err().unwrap_or_default().contains("zebra7"), "{}", line);
    }
}
