//! The protocol's primitive types: integers, UUIDs, strings, bytes, records, and their nullable
//! forms.
//!
//! How each is written (compact = in a flexible version):
//!
//! | type | plain | compact | null |
//! |---|---|---|---|
//! | `&str`, `String` | i16 length, bytes | varint of length + 1, bytes | −1; 0 |
//! | `&[u8]`, `Vec<u8>`, [`Records`] | i32 length, bytes | varint of length + 1, bytes | −1; 0 |
//! | arrays ([`crate::list`]) | i32 count, elements | varint of count + 1, elements | −1; 0 |
//! | structs ([`crate::schema`]) | fields | fields, tagged fields | where nullable: byte −1 (null) or 1 before it |
//!
//! A string holds at most 32 767 bytes. Text that is not UTF-8 is rejected, whereas Kafka would
//! insert replacement characters.

use crate::cursor::Cursor;
use crate::error::{DecodeError, DecodeFault, EncodeError};
use crate::schema::{Nullable, Preset, Shape, Value, WireVersion};
pub use crate::uuid::{ParseUuidError, Uuid};
use crate::writer::Writer;

/// Record batches inside a request or response.
///
/// Decoding gives [`Records::Inline`], borrowed from the frame. Encoding also takes [`Records::Spliced`]:
/// bytes that the caller sends itself, between two pieces of the encoded message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Records<'a> {
    /// The batches' bytes.
    Inline(&'a [u8]),
    /// A placeholder for bytes that the caller sends itself; see [`Writer::splice`].
    Spliced {
        /// The caller's identifier for the bytes.
        token: u32,
        /// The number of bytes.
        len: u32,
    },
}

impl<'a> Records<'a> {
    /// Length in bytes.
    #[must_use]
    #[inline]
    pub fn len(&self) -> usize {
        match self {
            Self::Inline(bytes) => bytes.len(),
            Self::Spliced { len, .. } => *len as usize,
        }
    }

    /// Whether there are no bytes.
    #[must_use]
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The bytes, unless they are spliced. Decoded records are always inline.
    #[must_use]
    #[inline]
    pub fn inline(&self) -> Option<&'a [u8]> {
        match self {
            Self::Inline(bytes) => Some(bytes),
            Self::Spliced { .. } => None,
        }
    }
}

/// Implements `Value` for the fixed-size types, which are encoded the same in every version.
macro_rules! fixed {
    ($($ty:ty = $shape:ident, $bytes:literal, $method:ident, $zero:expr $(, $error:ident)?;)+) => { $(
        impl<'a> Value<'a> for $ty {
            const SHAPE: Shape = Shape::$shape;
            const FIXED_SIZE: Option<usize> = Some($bytes);

            #[inline]
            fn min_size(_: WireVersion) -> usize {
                $bytes
            }

            #[inline]
            fn empty() -> Self {
                $zero
            }

            #[inline]
            fn read(cur: &mut Cursor<'a>, _: WireVersion) -> Result<Self, DecodeError> {
                cur.$method()
            }

            #[inline]
            fn write(&self, w: &mut Writer, _: WireVersion) -> Result<(), EncodeError> {
                w.$method(*self);
                Ok(())
            }

            $(#[inline] fn $error(&self) -> i16 {
                *self
            })?
        }

        impl Preset for $ty {
            type Default = Self;

            #[inline]
            fn equals(&self, default: Self) -> bool {
                *self == default
            }
        }
    )+ };
}

fixed! {
    bool = Bool, 1, bool, false;
    i8 = I8, 1, i8, 0;
    i16 = I16, 2, i16, 0, error_code;
    u16 = U16, 2, u16, 0;
    i32 = I32, 4, i32, 0;
    u32 = U32, 4, u32, 0;
    i64 = I64, 8, i64, 0;
    f64 = F64, 8, f64, 0.0;
    Uuid = Uuid, 16, uuid, Uuid::ZERO;
}

/// Implements `Value` for strings, bytes and records: a length prefix, then the bytes.
macro_rules! prefixed {
    ($($ty:ty = $shape:ident, $plain_prefix:literal, $len:ident, $empty:expr, $from:expr, $put:expr;)+) => { $(
        impl<'a> Value<'a> for $ty {
            const SHAPE: Shape = Shape::$shape;

            #[inline]
            fn min_size(at: WireVersion) -> usize {
                if at.flexible { 1 } else { $plain_prefix }
            }

            #[inline]
            fn empty() -> Self {
                $empty
            }

            #[inline]
            fn read(cur: &mut Cursor<'a>, at: WireVersion) -> Result<Self, DecodeError> {
                Self::read_nullable(cur, at)?.ok_or(DecodeError::from(DecodeFault::Null))
            }

            #[inline]
            fn write(&self, w: &mut Writer, at: WireVersion) -> Result<(), EncodeError> {
                w.$len(self.len(), at.flexible)?;
                let put: fn(&mut Writer, &Self) = $put;
                put(w, self);
                Ok(())
            }
        }

        impl<'a> Nullable<'a> for $ty {
            #[inline]
            fn null_size(at: WireVersion) -> usize {
                Self::min_size(at)
            }

            #[inline]
            fn read_nullable(cur: &mut Cursor<'a>, at: WireVersion) -> Result<Option<Self>, DecodeError> {
                let Some(len) = read::$len(cur, at.flexible)? else { return Ok(None) };
                let bytes = cur.take(len)?;
                let from: fn(&'a [u8]) -> Result<Self, DecodeFault> = $from;
                Ok(Some(from(bytes)?))
            }

            #[inline]
            fn write_present(&self, w: &mut Writer, at: WireVersion) -> Result<(), EncodeError> {
                self.write(w, at)
            }

            #[inline]
            fn write_null(w: &mut Writer, at: WireVersion) {
                write_null::$len(w, at.flexible);
            }
        }
    )+ };
}

prefixed! {
    &'a str = Str, 2, string_len, "", text, |w, text| w.bytes(text.as_bytes());
    String = Str, 2, string_len, Self::new(), |bytes| text(bytes).map(str::to_owned),
        |w, text| w.bytes(text.as_bytes());
    &'a [u8] = Bytes, 4, long_len, &[], Ok, |w, bytes| w.bytes(bytes);
    Vec<u8> = Bytes, 4, long_len, Self::new(), |bytes| Ok(bytes.to_vec()), |w, bytes| w.bytes(bytes);
    Records<'a> = Records, 4, long_len, Self::Inline(&[]), |bytes| Ok(Records::Inline(bytes)),
        |w, records| match records {
            Records::Inline(bytes) => w.bytes(bytes),
            Records::Spliced { token, len } => w.splice(*token, *len),
        };
}

impl<'a, T: Nullable<'a>> Value<'a> for Option<T> {
    const SHAPE: Shape = Shape::Nullable(&T::SHAPE);

    #[inline]
    fn min_size(at: WireVersion) -> usize {
        T::null_size(at)
    }

    #[inline]
    fn empty() -> Self {
        Some(T::empty())
    }

    #[inline]
    fn is_unset(&self) -> bool {
        self.as_ref().is_some_and(T::is_unset)
    }

    #[inline]
    fn read(cur: &mut Cursor<'a>, at: WireVersion) -> Result<Self, DecodeError> {
        T::read_nullable(cur, at)
    }

    #[inline]
    fn write(&self, w: &mut Writer, at: WireVersion) -> Result<(), EncodeError> {
        match self {
            Some(value) => value.write_present(w, at),
            None => {
                T::write_null(w, at);
                Ok(())
            }
        }
    }

    fn read_tagged(cur: &mut Cursor<'a>, at: WireVersion) -> Result<Self, DecodeError> {
        T::read_nullable_tagged(cur, at)
    }

    fn write_tagged(&self, w: &mut Writer, at: WireVersion) -> Result<(), EncodeError> {
        match self {
            Some(value) => value.write_present(w, at),
            None => {
                T::write_null_tagged(w, at);
                Ok(())
            }
        }
    }

    #[inline]
    fn is_null(&self) -> bool {
        self.is_none()
    }
}

impl<T> Preset for Option<T> {
    /// Only `None`, so that no `T` has to be compared.
    type Default = Option<!>;

    #[inline]
    fn equals(&self, _: Self::Default) -> bool {
        self.is_none()
    }
}

#[inline]
fn text(bytes: &[u8]) -> Result<&str, DecodeFault> {
    std::str::from_utf8(bytes).map_err(|_| DecodeFault::Utf8)
}

/// Readers of length prefixes, named like the methods of [`Writer`] that write them.
pub(crate) mod read {
    use crate::cursor::Cursor;
    use crate::error::{DecodeError, DecodeFault};
    use crate::writer::STRING_LEN_MAX;

    #[inline]
    pub(crate) fn string_len(
        cur: &mut Cursor<'_>,
        compact: bool,
    ) -> Result<Option<usize>, DecodeError> {
        let len = if compact { cur.compact_len()? } else { cur.len16()? };
        match len {
            Some(len) if len > STRING_LEN_MAX => {
                Err(DecodeFault::TooLong { len, max: STRING_LEN_MAX }.into())
            }
            len => Ok(len),
        }
    }

    #[inline]
    pub(crate) fn long_len(
        cur: &mut Cursor<'_>,
        compact: bool,
    ) -> Result<Option<usize>, DecodeError> {
        if compact { cur.compact_len() } else { cur.len32() }
    }
}

/// Writers of null, for each kind of length prefix.
pub(crate) mod write_null {
    use crate::writer::Writer;

    #[inline]
    pub(crate) fn string_len(w: &mut Writer, compact: bool) {
        if compact { w.uvarint(0) } else { w.i16(-1) }
    }

    #[inline]
    pub(crate) fn long_len(w: &mut Writer, compact: bool) {
        if compact { w.uvarint(0) } else { w.i32(-1) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_kafkas() {
        assert_eq!(Uuid::ONE.to_string(), "AAAAAAAAAAAAAAAAAAAAAQ");
        assert_eq!("AAAAAAAAAAAAAAAAAAAAAQ".parse(), Ok(Uuid::ONE));
        assert_eq!("AAAA".parse::<Uuid>(), Err(ParseUuidError));
    }
}
