//! Splits and joins DER elements, for the structures that must be rewritten byte for byte.

use pkcs8::ObjectIdentifier;
use pkcs8::der::{Decode as _, asn1::AnyRef};

pub(super) const INTEGER: u8 = 0x02;
pub(super) const BIT_STRING: u8 = 0x03;
pub(super) const OCTET_STRING: u8 = 0x04;
pub(super) const OID: u8 = 0x06;
pub(super) const SEQUENCE: u8 = 0x30;

/// Consumes the next element and returns its content, if it has this tag.
pub(super) fn take<'a>(rest: &mut &'a [u8], tag: u8) -> Option<&'a [u8]> {
    if rest.first() != Some(&tag) {
        return None;
    }
    let (element, behind) = AnyRef::from_der_partial(rest).ok()?;
    *rest = behind;
    Some(element.value())
}

/// The content of the sequence at the start of `bytes`.
pub(super) fn sequence(mut bytes: &[u8]) -> Option<&[u8]> {
    take(&mut bytes, SEQUENCE)
}

/// Consumes an object identifier and returns it in dotted form.
pub(super) fn take_oid(rest: &mut &[u8]) -> Option<String> {
    Some(ObjectIdentifier::from_bytes(take(rest, OID)?).ok()?.to_string())
}

/// Encodes an element whose content is `parts`.
pub(super) fn wrap(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let content = parts.concat();
    let mut element = vec![tag];
    match u8::try_from(content.len()) {
        Ok(len @ ..0x80) => element.push(len),
        _ => {
            let len = content.len().to_be_bytes();
            let len = without_leading_zeros(&len);
            element.push(0x80 | len.len() as u8);
            element.extend(len);
        }
    }
    element.extend(content);
    element
}

pub(super) fn without_leading_zeros(number: &[u8]) -> &[u8] {
    &number[number.iter().take_while(|byte| **byte == 0).count()..]
}
