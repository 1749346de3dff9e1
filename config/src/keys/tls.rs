//! Keys of TLS, and other secrets. Their values are read for each listener, by `tls::read`; passwords never get into a
//! struct that could be printed.

use super::keys;

keys! {
    /// Keys of TLS.
    table TLS;

    "TLS" {
        "ssl.keystore.location": OptText, fixed, example("/etc/odradek/broker.pem"),
            "File with the broker's private key and its certificates, for listeners with SSL or SASL_SSL; PEM, PKCS12 or JKS. When it changes, new connections have the new certificate within seconds. This key and those below can also be set for one listener, as `listener.name.<name>.ssl.keystore.location`.";
        "ssl.keystore.password": Password, fixed, example("secret"),
            "Password of the key store.";
        "ssl.keystore.type": Text = "JKS", fixed, inert(BY_CONTENT),
            "Kind of the key store.";
        "ssl.keystore.key": Password, fixed, example("-----BEGIN PRIVATE KEY-----"),
            "The private key itself, in PEM, in place of a key store.";
        "ssl.keystore.certificate.chain": Password, fixed, example("-----BEGIN CERTIFICATE-----"),
            "Its certificates, in PEM.";
        "ssl.key.password": Password, fixed, example("secret"),
            "Password of the private key, if it is not the store's.";
        "ssl.truststore.location": OptText, fixed, example("/etc/odradek/ca.pem"),
            "File with the certificates that clients' ones have to be signed by; PEM, PKCS12 or JKS.";
        "ssl.truststore.password": Password, fixed, example("secret"),
            "Password of the trust store.";
        "ssl.truststore.type": Text = "JKS", fixed, inert(BY_CONTENT),
            "Kind of the trust store.";
        "ssl.truststore.certificates": Password, fixed, example("-----BEGIN CERTIFICATE-----"),
            "The same certificates in PEM, in place of a trust store.";
        "ssl.client.auth": Text = "none", one_of(&["none", "requested", "required"]), fixed,
            "Whether clients of SSL listeners need a certificate. It is then who they are. On a listener with SASL_SSL the key counts only if it is set for that listener.";
        "ssl.enabled.protocols": List = "TLSv1.2,TLSv1.3", one_of(&["TLSv1.2", "TLSv1.3"]), fixed,
            "Versions of TLS that clients may speak.";
        "ssl.cipher.suites": List = "", fixed,
            "Ciphers that may be used; where not set, all that are safe.";
        "ssl.endpoint.identification.algorithm": Text = "https", fixed,
            "Whether the certificates of other nodes must have the name that this one connects to; empty is not.";
        "ssl.principal.mapping.rules": Text = "DEFAULT", fixed,
            "How a certificate's subject becomes a user's name, as `RULE:pattern/replacement/` with L or U behind it for the case; the first rule that matches counts, and DEFAULT takes the subject as it is.";
    }

    "Access to metrics" {
        "odradek.admin.token": Password, fixed, example("a-long-random-text"),
            "The bearer token that `odradek.admin.listener` asks for. Without it a request gets only the status code of `/healthz` and `/readyz`.";
    }

    "Delegation tokens" {
        "delegation.token.secret.key": Password, fixed, example("a long random text"),
            "From it the passwords of delegation tokens follow: the same on all nodes, and known to nobody else. Without it there are no such tokens.";
    }
}

const BY_CONTENT: &str = "key and trust stores are told apart by their content";
