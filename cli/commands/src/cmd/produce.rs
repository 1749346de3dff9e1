//! `odradek produce`: sends lines of input as records.

use std::fs::File;
use std::io::{self, BufRead, BufReader};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use client::cluster::{Cluster, missing};
use client::configs::key_values;
use client::conn::Access;
use client::escape::unescape;
use client::lines::{Pace, send_json, send_text};
use client::producer::{Producer, ProducerOptions};
use client::registry::{Encoder, Encoding};
use engine::compress::{Codec as BatchCodec, Compression};
use operations::words::count;

use crate::args::{Acks, Codec, ProduceArgs};

/// Sends every line of the input as a record.
pub(crate) fn run(args: &ProduceArgs) -> Result<()> {
    let mut input: Box<dyn BufRead + Send> = match &args.file {
        Some(path) => {
            let file =
                File::open(path).with_context(|| format!("cannot read {}", path.display()))?;
            Box::new(BufReader::with_capacity(1 << 20, file))
        }
        None => Box::new(BufReader::new(io::stdin())),
    };
    let options = ProducerOptions {
        acks: match args.acks {
            Acks::All => -1,
            Acks::Leader => 1,
            Acks::None => 0,
        },
        compression: args.compression.into(),
        batch_bytes_max: args.batch_size,
        ..Default::default()
    };
    let headers = key_values(&args.headers)?;
    let headers: Vec<_> = headers.iter().map(|(k, v)| (k.as_bytes(), Some(v.as_bytes()))).collect();
    let separator = args.key_separator.as_deref().map(separator).transpose()?;
    let null = args.null_marker.as_deref().map(str::as_bytes);
    let pace = Pace {
        linger: LINGER,
        partition: args.partition,
        headers: &headers,
        progress: args.progress,
    };
    let mut cluster = args.bootstrap.connect()?;
    // First, so that a misspelt name creates no topic.
    let encoding = encoding(args, cluster.access())?;
    if null.is_some() && encoding.is_none() {
        reject_byte_order_mark(input.fill_buf().context("cannot read the input")?)?;
    }
    create_if_missing(&mut cluster, &args.topic)?;
    let mut producer = Producer::new(cluster, &args.topic, options)?;
    if null.is_some() {
        producer.delete_keys_everywhere();
    }
    if let Some(encoding) = encoding {
        let encoding = Encoding { separator: separator.as_deref(), null, ..encoding };
        encoding.send(input, &mut producer, pace)?;
    } else if args.json {
        send_json(input, &mut producer, pace)?;
    } else {
        send_text(input, &mut producer, pace, separator.as_deref(), null)?;
    }
    if args.progress {
        eprintln!("\r{} sent", count(producer.records_sent(), "record", "records"));
    }
    Ok(())
}

/// The mark would become part of the first key, whose records the tombstone would then miss.
fn reject_byte_order_mark(start: &[u8]) -> Result<()> {
    if matches!(start, [0xef, 0xbb, 0xbf, ..] | [0xff, 0xfe, ..] | [0xfe, 0xff, ..]) {
        bail!(
            "nothing was sent: the input begins with a byte order mark, so --null-marker would delete the \
             wrong keys; save it as UTF-8 without the mark"
        );
    }
    Ok(())
}

/// Fetches the schemas, if keys or values are to be encoded.
fn encoding(args: &ProduceArgs, access: &Access) -> Result<Option<Encoding<'static>>> {
    let options = &args.encoding;
    if !options.encode && !options.encode_key {
        return Ok(None);
    }
    let mut registry = args.bootstrap.registry_with(options.registry.as_deref(), access)?;
    let mut encoder =
        |part: &str, subject: &Option<String>, version: Option<i32>, message: &Option<String>| {
            let subject = subject.clone().unwrap_or_else(|| format!("{}-{part}", args.topic));
            Encoder::new(&mut registry, &subject, version, message.as_deref()).map(Some)
        };
    let mut encoding = Encoding { has_envelope: args.json, ..Encoding::default() };
    if options.encode_key {
        encoding.key =
            encoder("key", &options.key_subject, options.key_schema_version, &options.key_message)?;
    }
    if options.encode {
        encoding.value =
            encoder("value", &options.subject, options.schema_version, &options.message)?;
    }
    Ok(Some(encoding))
}

/// Lets the broker create the topic, and reports that, because the name may be misspelt.
fn create_if_missing(cluster: &mut Cluster, topic: &str) -> Result<()> {
    if cluster.topics_of([topic])?.is_empty() {
        cluster.topic(topic, true)?;
        let hint = missing::hint(cluster, topic);
        eprintln!("odradek: created topic {topic:?}, which did not exist; {hint}");
    }
    Ok(())
}

impl From<Codec> for Compression {
    fn from(codec: Codec) -> Self {
        Self::new(match codec {
            Codec::None => BatchCodec::None,
            Codec::Gzip => BatchCodec::Gzip,
            Codec::Snappy => BatchCodec::Snappy,
            Codec::Lz4 => BatchCodec::Lz4,
            Codec::Zstd => BatchCodec::Zstd,
        })
    }
}

/// Parses the value of `--key-separator`.
fn separator(text: &str) -> Result<Vec<u8>> {
    if text.is_empty() {
        bail!("--key-separator is empty; leave it out for values without keys");
    }
    unescape(text).context("--key-separator")
}

/// How long a record waits for others before it is sent.
const LINGER: Duration = Duration::from_millis(5);

#[cfg(test)]
mod tests {
    use super::reject_byte_order_mark;

    #[test]
    fn keys_to_delete_may_not_begin_with_a_byte_order_mark() {
        let inputs: [&[u8]; 5] = [b"\xef\xbb\xbfk", b"\xff\xfek\0", b"\xfe\xff\0k", b"k", b""];
        assert_eq!(
            inputs.map(|it| reject_byte_order_mark(it).is_ok()),
            [false, false, false, true, true]
        );
    }
}
