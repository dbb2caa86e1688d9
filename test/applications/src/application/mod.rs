//! The program under test, in a process of its own. It reads the director's commands, and prints its events.

/// Appends an event to the history.
macro_rules! event {
    ($($format:tt)*) => {{
        crate::history::append(std::io::stdout(), crate::application::app().member, format_args!($($format)*));
    }};
}

mod blocking;
mod consumer;
mod exactly_once;
mod executor;
mod handler;
mod handover;
mod heap;
mod listener;
mod loops;
mod processor;
mod producer;

use crate::plan::Plan;
use crate::records::Records;
use std::net::SocketAddr;
use std::sync::{Mutex, OnceLock};
use tokio::sync::watch;
use types::Rng;

struct Application {
    plan: Plan,
    records: Records,
    member: u32,
    /// The name of the input topic and of the group.
    name: String,
    output: String,
    bootstrap: String,
    /// A broker's address, and the proxy in front of it.
    proxy: Option<((String, u16), SocketAddr)>,
    rng: Mutex<Rng>,
    /// The director's last command, or empty.
    command: watch::Sender<String>,
}

static APPLICATION: OnceLock<Application> = OnceLock::new();

fn app() -> &'static Application {
    APPLICATION.get().expect("it is set first")
}

pub fn run(arguments: &[String]) -> crate::Result {
    let [seed, member, name, bootstrap, proxy @ ..] = arguments else { return Err("too few arguments".into()) };
    let (plan, member) = (Plan::new(seed.parse()?), member.parse()?);
    let proxy = if let [host, port, to] = proxy { Some(((host.clone(), port.parse()?), to.parse()?)) } else { None };
    APPLICATION.get_or_init(|| Application {
        records: Records::of(&plan),
        rng: Mutex::new(Rng::new(plan.seed ^ u64::from(member) << 56)),
        plan,
        member,
        name: name.clone(),
        output: format!("{name}-output"),
        bootstrap: bootstrap.clone(),
        proxy,
        command: watch::Sender::default(),
    });
    tracing_subscriber::fmt().with_ansi(false).with_max_level(tracing_subscriber::filter::LevelFilter::DEBUG).init();
    std::panic::set_hook(Box::new(|panic| event!("error {}", panic.to_string().replace('\n', " "))));
    std::thread::spawn(|| {
        std::io::stdin().lines().map_while(Result::ok).for_each(|line| drop(app().command.send_replace(line)));
        // The director is gone.
        std::process::exit(1);
    });
    // For a member that hangs or is killed.
    std::thread::spawn(|| {
        loop {
            executor::block(2000);
            event!("memory {}", heap::peak_bytes());
        }
    });
    executor::block_on(async {
        let result = match app().plan.get("role") {
            "producer" => producer::run().await,
            "handover" => Box::pin(handover::run()).await,
            _ => consumer::run().await,
        };
        result.unwrap_or_else(|error| event!("error {error}"));
    });
    event!("memory {}", heap::peak_bytes());
    Ok(())
}

impl Application {
    fn random(&self, bound: u64) -> u64 {
        self.rng.lock().expect("drawing does not panic").below(bound)
    }

    fn command(&self) -> String {
        self.command.borrow().clone()
    }

    async fn commanded(&self, is_awaited: fn(&str) -> bool) {
        let _ = self.command.subscribe().wait_for(|command| is_awaited(command)).await;
    }
}

/// Unwinds without the panic hook.
fn planned_panic() -> ! {
    std::panic::resume_unwind(Box::new("a planned panic"))
}
