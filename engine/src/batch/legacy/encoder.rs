//! Writes record formats 0 and 1 for tests, as clients did before format 2. The end-to-end tests include
//! this file too, so it needs nothing but the standard library.

/// A message to write.
#[derive(Clone, Copy)]
pub(crate) struct Old<'a> {
    pub(crate) offset: i64,
    /// Format 1 only.
    pub(crate) timestamp: i64,
    pub(crate) key: Option<&'a [u8]>,
    pub(crate) value: Option<&'a [u8]>,
}

/// Encodes one message. `attributes` is the attribute byte of format 0 or 1.
pub(crate) fn message(magic: u8, attributes: u8, message: &Old<'_>) -> Vec<u8> {
    let mut covered = vec![magic, attributes];
    if magic == 1 {
        covered.extend(message.timestamp.to_be_bytes());
    }
    for field in [message.key, message.value] {
        let len = field.map_or(-1, |bytes| i32::try_from(bytes.len()).expect("small"));
        covered.extend(len.to_be_bytes());
        covered.extend(field.unwrap_or_default());
    }
    let size = i32::try_from(4 + covered.len()).expect("small");
    let crc = crc32(&covered).to_be_bytes();
    [&message.offset.to_be_bytes()[..], &size.to_be_bytes(), &crc, &covered].concat()
}

/// Encodes messages inside one compressed message, as a broker stored them. In format 1 their
/// offsets are relative to the first.
pub(crate) fn compressed(
    magic: u8,
    codec: u8,
    messages: &[Old<'_>],
    compress: impl FnOnce(&[u8]) -> Vec<u8>,
) -> Vec<u8> {
    let (first, last) = (&messages[0], &messages[messages.len() - 1]);
    let base = if magic == 1 { first.offset } else { 0 };
    let inner =
        messages.iter().map(|it| message(magic, 0, &Old { offset: it.offset - base, ..*it }));
    let value = compress(&inner.collect::<Vec<_>>().concat());
    let timestamp = messages.iter().map(|it| it.timestamp).max().expect("some");
    message(magic, codec, &Old { offset: last.offset, timestamp, key: None, value: Some(&value) })
}

fn crc32(bytes: &[u8]) -> u32 {
    let bit = |crc: u32, _| if crc & 1 == 1 { crc >> 1 ^ 0xEDB8_8320 } else { crc >> 1 };
    !bytes.iter().fold(!0, |crc, byte| (0..8).fold(crc ^ u32::from(*byte), bit))
}
