//! TLS keys and other secrets. `tls::read` reads their values for each listener, so passwords never
//! end up in a struct that could be printed.

use super::keys;
use crate::initial_users;

keys! {
    /// TLS keys.
    table TLS;

    "TLS" {
        "ssl.keystore.location": OptText, fixed, example("/etc/odradek/broker.pem"),
            "File with the broker's private key and certificate chain for SSL and SASL_SSL \
             listeners, in PEM, PKCS12 or JKS format. When the file changes, new connections use \
             the new certificate within seconds. This key and those below can also be set for \
             one listener, as `listener.name.<name>.ssl.keystore.location`.";
        "ssl.keystore.password": Password, fixed, example("secret"),
            "Password of the key store.";
        "ssl.keystore.type": Text = "JKS", fixed, inert(BY_CONTENT),
            "Format of the key store.";
        "ssl.keystore.key": Password, fixed, example("-----BEGIN PRIVATE KEY-----"),
            "The private key itself, in PEM, in place of a key store.";
        "ssl.keystore.certificate.chain": Password, fixed, example("-----BEGIN CERTIFICATE-----"),
            "The certificate chain for `ssl.keystore.key`, in PEM.";
        "ssl.key.password": Password, fixed, example("secret"),
            "Password of the private key, if it differs from the key store's password.";
        "ssl.truststore.location": OptText, fixed, example("/etc/odradek/ca.pem"),
            "File with the CA certificates that client certificates must be signed by, in PEM, \
             PKCS12 or JKS format.";
        "ssl.truststore.password": Password, fixed, example("secret"),
            "Password of the trust store.";
        "ssl.truststore.type": Text = "JKS", fixed, inert(BY_CONTENT),
            "Format of the trust store.";
        "ssl.truststore.certificates": Password, fixed, example("-----BEGIN CERTIFICATE-----"),
            "The trusted certificates in PEM, in place of a trust store.";
        "ssl.client.auth": Text = "none", one_of(&["none", "requested", "required"]), fixed,
            "Whether clients of SSL listeners need a certificate, which then determines their \
             principal. On a SASL_SSL listener this key applies only if it is set for that \
             listener.";
        "ssl.enabled.protocols": List = "TLSv1.2,TLSv1.3", one_of(PROTOCOLS), fixed,
            "TLS versions that clients may use. Versions before TLSv1.2 may be listed, but stay \
             disabled, as in Java.";
        "ssl.cipher.suites": List = "", fixed,
            "Cipher suites that may be used. If not set, all safe ones are enabled.";
        "ssl.endpoint.identification.algorithm": Text = "https", fixed,
            "Whether the certificate of another node must match the host name that this node \
             connects to. An empty value disables the check.";
        "ssl.principal.mapping.rules": Text = "DEFAULT", fixed,
            "Rules that map a certificate's subject to a user name, as \
             `RULE:pattern/replacement/`, optionally followed by L or U for lower or upper case. \
             The first matching rule applies. DEFAULT uses the subject unchanged.";
    }

    "The nodes' identity and the first users" {
        "odradek.node.subject": OptText, fixed, example("OU=nodes"),
            "The end of the subject of the nodes' certificates. On a SASL_SSL listener, a peer with \
             such a certificate from a trusted CA can log in by EXTERNAL, as the user whose name is \
             this value. It can also be set for one listener.";
        "odradek.initial.users": Password, checked(initial_users::check, initial_users::FORM), fixed,
            example("admin:SCRAM-SHA-256:4096:00:\
                0000000000000000000000000000000000000000000000000000000000000000:\
                0000000000000000000000000000000000000000000000000000000000000000"),
            "The SCRAM users with which a new cluster begins, as `odradek secure` writes them. It \
             holds no password, and has no effect once the cluster exists.";
    }

    "Access to metrics" {
        "odradek.admin.token": Password, fixed, example("a-long-random-text"),
            "The bearer token that `odradek.admin.listener` requires. A request without the \
             token gets only the status code of the health checks.";
    }

    "The console's secret" {
        "odradek.console.oidc.client.secret": Password, fixed, example("secret"),
            "Secret of the console's client at the provider. A public client has none.";
    }

    "Delegation tokens" {
        "delegation.token.secret.key": Password, fixed, example("a long random text"),
            "Secret from which the passwords of delegation tokens are derived. It must be the \
             same on all nodes and be kept private. If not set, delegation tokens are disabled.";
    }

    "OAuth logins between nodes" {
        "sasl.oauthbearer.token.endpoint.url": OptText, fixed,
            example("https://login.example.com/token"),
            "URL at which this node gets its token, if it logs in to other nodes with OAUTHBEARER: \
             the identity provider's token endpoint, or `file:///…` for a file that another \
             program renews. This key and those below can also be set for one listener, with the \
             prefix `listener.name.<name>.oauthbearer.`.";
        "sasl.oauthbearer.client.credentials.client.id": OptText, fixed, example("odradek"),
            "Client id with which this node requests its token. The default is the option \
             `clientId` in the listener's `sasl.jaas.config`.";
        "sasl.oauthbearer.client.credentials.client.secret": Password, fixed, example("secret"),
            "Secret of that client. The default is the option `clientSecret`.";
        "sasl.oauthbearer.scope": OptText, fixed, example("kafka"),
            "Scope that this node requests for its token. The default is the option `scope`.";
        "sasl.oauthbearer.header.urlencode": Bool = false, fixed,
            "Whether the client id, the secret and the scope are URL-encoded in the request for a \
             token. Some providers need that if the secret has characters such as `+` or `%`.";
    }
}

const PROTOCOLS: &[&str] = &["TLSv1.2", "TLSv1.3", "TLSv1.1", "TLSv1", "SSLv3", "SSLv2Hello"];
const BY_CONTENT: &str = "the format of a key store or trust store is detected from its content";
