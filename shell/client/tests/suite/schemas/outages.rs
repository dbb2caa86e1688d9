//! A slow or failing registry loses and skips no record.

use super::*;
use futures_util::StreamExt;
use futures_util::future::join_all;
use std::sync::Mutex;
use std::time::Duration;

const LOOKUP: &str = "GET /schemas/ids/";

/// A consumer with empty caches, of the levels 0, 1 and 2 with an invalid record before the last.
async fn gauges(fixture: &Fixture) -> Result<TypedConsumer<Option<Bytes>, Option<New>>, Error> {
    let avro = Avro::new(&fixture.connect("")?, OLD)?;
    let (first, second) = (write(&avro, &old(0)).await?, write(&avro, &old(1)).await?);
    let records = [first, second, record(0, "invalid"), write(&avro, &old(2)).await?];
    produce(&Client::connect(&fixture.bootstrap).await?, records.map(|record| record.key("same")).into()).await?;
    let consumer = member(&fixture.bootstrap, &[]).await?;
    Ok(TypedConsumer::new(consumer, serial::read_bytes, Avro::new(&fixture.connect("")?, NEW)?))
}

#[test]
fn concurrent_callers_share_one_request_that_outlives_the_first() {
    with_registry(async |fixture| {
        let writer = Avro::new(&fixture.connect("")?, OLD)?;
        let records = join_all((0..50).map(async |cm| write(&writer, &old(cm)).await)).await;
        let records: Vec<_> = records.into_iter().collect::<Result<_, _>>()?;
        assert_eq!((fixture.count("POST"), fixture.count(LOOKUP)), (1, 1));

        let reader = Avro::new(&fixture.connect("")?, NEW)?;
        fixture.set(Mode::Holding);
        tokio::select! {
            early = read(&reader, &records[0]) => panic!("{early:?}"),
            () = until(|| fixture.count(LOOKUP) == 2) => {}
        }
        let all = join_all(records.iter().map(async |record| read(&reader.clone(), record).await));
        let (values, ()) = tokio::join!(biased; all, async { fixture.set(Mode::Up) });
        assert_eq!(values, Vec::from_iter((0..50).map(|cm| Ok(Some(new(cm))))));
        fixture.set(Mode::Refusing(503));
        assert_eq!((read(&reader, &records[7]).await?, fixture.count(LOOKUP)), (Some(new(7)), 2));
        Ok(())
    });
}

#[test]
fn a_poll_offers_only_an_invalid_record_for_skipping() {
    with_registry(async |fixture| {
        let typed = gauges(&fixture).await?;
        for status in [503, 401, 403, 404] {
            fixture.set(Mode::Refusing(status));
            assert_registry_error(typed.poll(TIMEOUT_MAX).await, &status.to_string());
            assert_eq!(typed.last_failure(), None);
        }
        fixture.set(Mode::Holding);
        let before = fixture.count(LOOKUP);
        tokio::select! {
            early = typed.poll(TIMEOUT_MAX) => panic!("{early:?}"),
            () = until(|| fixture.count(LOOKUP) > before) => {}
        }
        fixture.set(Mode::Up);
        let mut levels = Vec::new();
        while levels.len() < 2 {
            levels.extend(typed.poll(TIMEOUT_MAX).await?.into_iter().map(|record| record.value));
        }
        assert_eq!(levels, [Some(new(0)), Some(new(1))]);
        assert_invalid(typed.poll(TIMEOUT_MAX).await, "offset 2");
        assert_eq!(typed.last_failure().map(|failure| failure.record.offset), Some(Offset(2)));
        Ok(())
    });
}

#[test]
fn a_stream_does_not_move_past_a_record_that_it_has_not_yielded() {
    with_registry(async |fixture| {
        let typed = gauges(&fixture).await?;
        let mut stream = typed.stream().map(|item| item.map(|record| record.value));
        fixture.set(Mode::Refusing(401));
        assert_registry_error(stream.next().await.expect("it continues"), "401");
        fixture.set(Mode::Holding);
        let before = fixture.count(LOOKUP);
        tokio::select! {
            early = stream.next() => panic!("{early:?}"),
            () = until(|| fixture.count(LOOKUP) > before) => {}
        }
        // This is what a commit would store.
        assert_eq!(typed.consumer.position(&topic_partition(0))?, Some(Offset(0)));
        fixture.set(Mode::Up);
        assert_eq!([stream.next().await, stream.next().await], [0, 1].map(|cm| Some(Ok(Some(new(cm))))));
        for _ in 0..2 {
            assert_invalid(stream.next().await.expect("it continues"), "offset 2");
        }
        let failure = typed.last_failure().expect("the record is invalid");
        typed.consumer.seek(failure.partition, failure.record.offset.next()).await?;
        assert_eq!((stream.next().await, typed.last_failure()), (Some(Ok(Some(new(2)))), None));
        Ok(())
    });
}

#[test]
fn a_policy_that_skips_everything_skips_nothing_during_an_outage() {
    with_registry(async |fixture| {
        let typed = gauges(&fixture).await?;
        let (handled, skipped) = (&Mutex::new(Vec::new()), &Mutex::new(Vec::new()));
        fixture.set(Mode::Refusing(403));
        let before = fixture.count(LOOKUP);
        let outage = async {
            until(|| fixture.count(LOOKUP) >= before + 3).await;
            fixture.set(Mode::Up);
            until(|| handled.lock().expect("no panic").contains(&Some(new(2)))).await;
        };
        let backoff = Duration::from_millis(1);
        let options = ProcessOptions::new(4).retries(0).backoff(backoff, backoff).shutdown(outage);
        let options = options.on_failure(async |failed| {
            let is_invalid = matches!(failed.error.downcast_ref(), Some(Error::Serialization(_)));
            skipped.lock().expect("no panic").push((failed.record.offset, is_invalid));
            FailureAction::Skip
        });
        let handler = async |record: serial::TypedRecord<_, _>| {
            handled.lock().expect("no panic").push(record.value);
            Ok::<_, Error>(())
        };
        typed.process(options, handler).await.expect("it stops at the signal");
        assert_eq!(*handled.lock().expect("no panic"), [0, 1, 2].map(|cm| Some(new(cm))));
        assert_eq!(*skipped.lock().expect("no panic"), [(Offset(2), true)]);
        Ok(())
    });
}

#[test]
fn an_outage_uses_up_none_of_the_retries_of_a_record() {
    with_registry(async |fixture| {
        let typed = gauges(&fixture).await?;
        let calls = &Mutex::new(Vec::new());
        fixture.set(Mode::Refusing(403));
        let before = fixture.count(LOOKUP);
        let outage = async {
            until(|| fixture.count(LOOKUP) >= before + 3).await;
            fixture.set(Mode::Up);
            until(|| calls.lock().expect("no panic").contains(&Some(new(2)))).await;
        };
        let backoff = Duration::from_millis(1);
        let options = ProcessOptions::new(4).retries(1).backoff(backoff, backoff).shutdown(outage);
        let fails_once = async |record: serial::TypedRecord<_, _>| {
            let mut calls = calls.lock().expect("no panic");
            calls.push(record.value);
            if calls.len() == 1 { Err("the database is busy") } else { Ok(()) }
        };
        typed.process(options.on_failure(async |_| FailureAction::Skip), fails_once).await.expect("it stops");
        assert_eq!(*calls.lock().expect("no panic"), [0, 0, 1, 2].map(|cm| Some(new(cm))));
        Ok(())
    });
}

/// Reads the first header, and is never ready at once.
struct Header;

impl Deserializer<Option<Bytes>> for Header {
    async fn deserialize(&self, _: &Text, _: Part, record: &ConsumedRecord) -> Result<Option<Bytes>, Error> {
        tokio::task::yield_now().await;
        Ok(record.headers[0].1.clone())
    }
}

#[test]
fn an_async_deserializer_sees_the_headers_of_all_partitions() {
    crate::harness::with_cluster(async |bootstrap| {
        let marks = [(0, "a"), (1, "b"), (0, "c"), (1, "d")];
        let records = marks.map(|(partition, mark)| record(partition, "").header("mark", mark));
        produce(&Client::connect(&bootstrap).await?, records.into()).await?;
        let typed = TypedConsumer::new(member(&bootstrap, &[]).await?, serial::read_bytes, Header);
        let items = crate::harness::in_time(typed.stream().take(4).collect::<Vec<_>>()).await;
        let mut read: Vec<_> =
            items.into_iter().map(|it| it.map(|it| (it.partition.1.0, it.value))).collect::<Result<_, _>>()?;
        read.sort_by_key(|(partition, _)| *partition);
        assert_eq!(
            read,
            [(0, "a"), (0, "c"), (1, "b"), (1, "d")].map(|(partition, mark)| (partition, Some(mark.into())))
        );
        Ok(())
    });
}
