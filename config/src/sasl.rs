//! The SASL mechanisms, for listeners and clients alike.

/// A SASL mechanism.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum MechanismKind {
    /// User name and password in clear text (RFC 4616).
    #[default]
    Plain,
    /// SCRAM with SHA-256 (RFC 7677).
    ScramSha256,
    /// SCRAM with SHA-512.
    ScramSha512,
    /// Tokens signed by an external issuer (RFC 7628).
    OAuthBearer,
    /// Kerberos (RFC 4752).
    Gssapi,
    /// The certificate of the TLS connection (RFC 4422). Only nodes use it, so no listener lists it.
    External,
}

impl MechanismKind {
    /// The mechanisms that a listener can offer to clients.
    pub const ALL: [Self; 5] =
        [Self::Plain, Self::ScramSha256, Self::ScramSha512, Self::OAuthBearer, Self::Gssapi];

    /// The mechanism's name in the protocol.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Plain => "PLAIN",
            Self::ScramSha256 => "SCRAM-SHA-256",
            Self::ScramSha512 => "SCRAM-SHA-512",
            Self::OAuthBearer => "OAUTHBEARER",
            Self::Gssapi => "GSSAPI",
            Self::External => "EXTERNAL",
        }
    }
}

/// The Java class name of the login module for this mechanism. EXTERNAL has none.
#[must_use]
pub fn module_of(mechanism: MechanismKind) -> &'static str {
    match mechanism {
        MechanismKind::Plain => "org.apache.kafka.common.security.plain.PlainLoginModule",
        MechanismKind::ScramSha256 | MechanismKind::ScramSha512 => {
            "org.apache.kafka.common.security.scram.ScramLoginModule"
        }
        MechanismKind::OAuthBearer => {
            "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule"
        }
        MechanismKind::Gssapi => "com.sun.security.auth.module.Krb5LoginModule",
        MechanismKind::External => "",
    }
}

pub(crate) const JAAS: &str = "sasl.jaas.config";
