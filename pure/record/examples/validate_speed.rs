//! Measures the CPU cost of batch validation: `cargo run --release -p vltava-record --example validate_speed`.

use bytes::Bytes;
use record::{Builder, Codec, HEADER_BYTES, Rules, Template, crc32c, records, validate};
use std::hint::black_box;
use types::{Rng, Timestamp};

const NOW: Timestamp = Timestamp(1_700_000_000_000);

fn main() {
    let rules = client_rules();
    println!("CPU seconds for each GB of payload, in records of 1 KiB:");
    println!("{:>8} {:>8} {:>7}   {:>8} {:>8}", "batch", "codec", "ratio", "checksum", "validate");
    for batch_bytes in [64 << 10, 1 << 20] {
        for codec in Codec::ALL {
            let batch = batch(batch_bytes, 1024, codec);
            report(batch_bytes, codec.name(), &batch);
        }
        report(batch_bytes, "zstd, *", &streamed(&batch(batch_bytes, 1024, Codec::None)));
    }
    println!("* without its size in the frame, as librdkafka and Java write it");
    println!("Nanoseconds for each batch:");
    for (batch_bytes, value_bytes) in [(200, 100), (16 << 10, 100), (64 << 10, 100)] {
        for codec in Codec::ALL {
            let batch = batch(batch_bytes, value_bytes, codec);
            let title = format!("{batch_bytes} bytes in records of {value_bytes}, {codec}");
            let (all, read) = (time(&batch, || accept(&batch, &rules)), time(&batch, || read_all(&batch)));
            println!("{title:>45}: validate {all:.0}, read {read:.0}");
        }
    }
    let plain = batch(64 << 10, 1024, Codec::None);
    for codec in [Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd] {
        let rules = Rules { target_codec: Some((codec, codec.default_level())), ..rules };
        println!(
            "{:>45}: {:.0}",
            format!("64 KiB made {codec} for the topic"),
            time(&plain, || accept(&plain, &rules))
        );
    }
}

fn client_rules() -> Rules {
    Rules { client: true, max_message_bytes: 2 << 20, after_max_ms: 3_600_000, now: NOW, ..Rules::default() }
}

fn report(batch_bytes: usize, codec: &str, batch: &Bytes) {
    let rules = client_rules();
    let payload = batch_bytes / 1044 * 1024;
    let crc = time(batch, || u64::from(crc32c(&batch[21..])));
    let all = time(batch, || accept(batch, &rules));
    let ratio = batch.len() as f64 / batch_bytes as f64;
    let [crc, all] = [crc, all].map(|ns| ns / payload as f64);
    println!("{:>5}KiB {codec:>8} {ratio:>7.2}   {crc:>8.3} {all:>8.3}", batch_bytes >> 10);
}

fn accept(batch: &Bytes, rules: &Rules) -> u64 {
    let batches = validate(batch.clone(), rules).expect("the batch is sound");
    u64::from(batches[0].header.crc)
}

fn read_all(batch: &Bytes) -> u64 {
    let mut reader = records(batch, 2 << 20).expect("the batch is sound");
    let mut bytes = 0;
    while let Some(record) = reader.next_record().expect("the records are sound") {
        bytes += record.value.map_or(0, |value| value.len() as u64);
    }
    bytes
}

/// Values of words and random ids.
fn batch(batch_bytes: usize, value_bytes: usize, codec: Codec) -> Bytes {
    const WORDS: [&str; 8] = ["river ", "bridge ", "castle ", "letter ", "trial ", "door ", "clerk ", "law "];
    let mut rng = Rng::new(1);
    let level = codec.default_level();
    let mut builder = Builder::new(Template { codec, level, ..Template::default() });
    while builder.size_bytes() + value_bytes + 20 <= batch_bytes.max(HEADER_BYTES + value_bytes + 20) {
        let mut value = String::new();
        while value.len() < value_bytes {
            value += WORDS[(rng.next_u64() % 8) as usize];
            value += &format!("{:08x} ", rng.next_u64() >> 32);
        }
        builder.append(NOW, Some(b"a-key"), Some(&value.as_bytes()[..value_bytes]), &[]);
    }
    builder.finish()
}

/// Compresses an uncompressed batch with zstd, without a content size in the frame.
fn streamed(plain: &Bytes) -> Bytes {
    let mut batch = plain[..HEADER_BYTES].to_vec();
    zstd::stream::copy_encode(&plain[HEADER_BYTES..], &mut batch, 3).expect("writing to memory does not fail");
    let length = u32::try_from(batch.len() - 12).expect("a short batch");
    batch[8..12].copy_from_slice(&length.to_be_bytes());
    batch[22] = 4;
    let crc = crc32c(&batch[21..]);
    batch[17..21].copy_from_slice(&crc.to_be_bytes());
    Bytes::from(batch)
}

/// The CPU time of one run in nanoseconds, unaffected by other load on the machine.
fn time(batch: &Bytes, mut run: impl FnMut() -> u64) -> f64 {
    let rounds = (64 << 20) / batch.len().max(1000) + 1;
    let before = cpu_ns();
    for _ in 0..rounds {
        black_box(run());
    }
    (cpu_ns() - before) / rounds as f64
}

/// This thread's CPU time, from Linux's scheduler statistics.
fn cpu_ns() -> f64 {
    std::thread::yield_now();
    let counted = std::fs::read_to_string("/proc/thread-self/schedstat").expect("Linux counts it");
    counted.split(' ').next().and_then(|ns| ns.parse().ok()).expect("a number of nanoseconds")
}
