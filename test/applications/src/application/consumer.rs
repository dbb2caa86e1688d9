//! The life of a group member: it subscribes, follows the director's commands, and starts again after a panic.

use super::executor::{catch, sleep};
use super::handler::Work;
use super::listener::{self, resume_paused};
use super::{app, exactly_once, loops};
use futures_util::{FutureExt, StreamExt};
use std::future::pending;
use vltava_client::{Consumer, ConsumerConfig, Error, ErrorCode, PartitionIndex};

pub async fn run() -> Result<(), Error> {
    for incarnation in 0.. {
        let result = tokio::select! {
            biased;
            () = app().commanded(|command| command == "drop") => None,
            result = catch(Box::pin(session(config(incarnation)?))) => result,
        };
        match result {
            Some(Ok(())) => break,
            Some(Err(error)) if app().plan.is("call", "manual") => report_commit(Err(error)),
            Some(Err(error)) if error.code() == Some(ErrorCode::UNRELEASED_INSTANCE_ID) => event!("expelled {error}"),
            Some(Err(error)) => return Err(error),
            None => event!("rewind after dropping the consumer"),
        }
        // The dropped consumer has time to leave, or to commit what it must not.
        sleep(300).await;
        if matches!(app().command().as_str(), "drop" | "close") {
            break;
        }
    }
    Ok(())
}

pub fn config(incarnation: u32) -> Result<ConsumerConfig, Error> {
    let (plan, instance) = (&app().plan, format!("{}-{incarnation}", app().member % 10));
    // A successor that closes must leave the group.
    let is_static = plan.is("static", "yes") && (plan.is("role", "consumer") || app().member == 1);
    let mut options = std::collections::BTreeMap::from_iter(plan.options());
    options.extend([("bootstrap.servers", app().bootstrap.as_str()), ("group.id", &app().name)]);
    options.extend(is_static.then_some(("group.instance.id", instance.as_str())));
    options.extend((plan.is("group", "idle") && app().member == 1).then_some(("max.poll.interval.ms", "3000")));
    let mut config = ConsumerConfig::from_map(options)?;
    if let Some((broker, proxy)) = app().proxy.clone() {
        config.redirect(broker, proxy);
    }
    Ok(if plan.is("commit", "stored") { config.store_offsets_manually() } else { config })
}

async fn session(config: ConsumerConfig) -> Result<(), Error> {
    if app().plan.is("api", "blocking") {
        return super::blocking::consume(config).await;
    }
    if app().plan.is("call", "processor") {
        return exactly_once::run(config, async |record| Work::begin(record).finish().await).await;
    }
    let typed = loops::typed(Consumer::new(config)?);
    let consumer = &typed.consumer;
    listener::register(consumer).await;
    subscribe(consumer).await?;
    while app().command() != "close" {
        tokio::select! {
            result = loops::run(&typed) => result?,
            _ = async { tokio::join!(resume_paused(consumer), commit_latest(consumer), pending::<()>()) } => {}
        }
        match app().command().as_str() {
            "drop" => pending().await,
            "idle" | "resubscribe" => beside_pending_stream(consumer).await?,
            _ => {}
        }
    }
    consumer.mark_processed();
    report_close(typed.consumer.close().await);
    Ok(())
}

async fn subscribe(consumer: &Consumer) -> Result<(), Error> {
    let topic = app().name.as_str();
    match app().plan.get("subscription") {
        "pattern" => consumer.subscribe_pattern(&format!("{topic}x?")).await,
        "assign" => {
            let indexes = 0..app().plan.number("partitions");
            consumer.assign(indexes.map(|index| ((topic.into(), PartitionIndex(index)), None))).await
        }
        _ => consumer.subscribe_to([topic]).await,
    }
}

/// Commits where `latest` has put the first member. The director writes no input until then.
async fn commit_latest(consumer: &Consumer) -> Result<(), Error> {
    static IS_DONE: std::sync::OnceLock<()> = std::sync::OnceLock::new();
    let plan = &app().plan;
    while plan.is("start", "reset")
        && plan.is("auto.offset.reset", "latest")
        && app().member == 1
        && IS_DONE.get().is_none()
    {
        sleep(100).await;
        let positions = consumer.positions().await?;
        if positions.len() == plan.number::<usize>("partitions") && consumer.commit(positions).await.is_ok() {
            IS_DONE.get_or_init(|| event!("positioned"));
        }
    }
    Ok(())
}

/// Follows a command in another branch of a `select!` over `stream.next()`.
async fn beside_pending_stream(consumer: &Consumer) -> Result<(), Error> {
    let mut stream = consumer.stream();
    while let Some(Some(next)) = stream.next().now_or_never() {
        loops::handle_all(consumer, next.map(|record| vec![record])).await?;
    }
    if app().command() == "idle" {
        event!("obeyed");
        app().commanded(|command| command == "close").await;
        return Ok(());
    }
    event!("rewind by unsubscribing");
    consumer.unsubscribe().await?;
    app().command.send_replace(String::new());
    event!("obeyed");
    subscribe(consumer).await
}

/// A `close` that succeeds must have committed, which the oracle checks.
pub fn report_close(result: Result<(), Error>) {
    match result {
        Err(error) if listener::has_failed(&error) => event!("rewind after {error}"),
        result => report_commit(result),
    }
}

pub fn report_commit(result: Result<(), Error>) {
    let is_rebalance = |error: &Error| error.is_rebalance() || matches!(error, Error::NotAssigned { .. });
    match result {
        Ok(()) => {}
        Err(error) if is_rebalance(&error) && may_rebalance() => event!("rewind after {error}"),
        Err(error) => event!("expelled {error}"),
    }
}

pub fn may_rebalance() -> bool {
    !app().plan.is("group", "single") || app().plan.is("handler", "panicking")
}
