//! The console's thread: authenticates API calls and runs them. Searches use this thread, and another only for records with schemas.

use crate::api::{self, Effect, Route};
use crate::audit::Entry;
use crate::call::Call;
use crate::error::ApiError;
use crate::guard::Location;
use crate::host_acls;
use crate::jobs::Jobs;
use crate::options::{Cluster, Options};
use crate::params::Params;
use crate::reply::{self, Reply};
use crate::report::Report;
use crate::schemas::converter;
use crate::sessions::{self, Sessions};
use crate::slots::{Share, Slot, Slots};
use axum::body::Body;
use axum::extract::Request;
use axum::http::request::Parts;
use axum::http::{Method, StatusCode};
use axum::response::Response;
use std::net::IpAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::{Builder, LocalOptions};
use tokio::sync::{OwnedSemaphorePermit, mpsc, oneshot};
use tokio::time::timeout;

const BODY_BYTES_MAX: usize = 64 << 10;
/// For a record that is produced, a schema, or the cursor of a topic with many partitions.
const RECORD_BODY_BYTES_MAX: usize = 2 << 20;
const BODY_TIMEOUT: Duration = Duration::from_secs(10);
/// Below the age at which the HTTP server closes a connection.
const CALL_TIMEOUT: Duration = Duration::from_secs(45);

pub struct Work {
    pub request: Request,
    pub peer: IpAddr,
    pub location: Location,
    pub reply: oneshot::Sender<Response>,
    pub permit: OwnedSemaphorePermit,
}

/// The state of the console's thread.
pub struct Console {
    pub options: Arc<Options>,
    pub sessions: Sessions,
    pub jobs: Jobs,
    pub slots: Slots,
    pub schema_thread: converter::Thread,
}

/// The thread ends when the sender is dropped.
pub fn start(options: Arc<Options>, mut queue: mpsc::Receiver<Work>) -> std::io::Result<()> {
    let run = move || {
        let runtime = match Builder::new_current_thread().enable_io().enable_time().build_local(LocalOptions::default())
        {
            Ok(runtime) => runtime,
            Err(error) => return tracing::error!("cannot start the runtime of the web console: {error}"),
        };
        let console = Rc::new(Console {
            options,
            sessions: Sessions::default(),
            jobs: Jobs::default(),
            slots: Slots::default(),
            schema_thread: converter::Thread::default(),
        });
        runtime.block_on(async {
            while let Some(work) = queue.recv().await {
                tokio::task::spawn_local(console.clone().run(work));
            }
        });
    };
    std::thread::Builder::new().name("console".to_owned()).spawn(run).map(drop)
}

impl Console {
    pub fn cluster(&self) -> &Cluster {
        self.options.cluster.as_ref().expect("the guard refuses all requests without a cluster")
    }

    pub fn take_slot(&self, user: Option<String>) -> Result<Slot, ApiError> {
        self.slots.take(user, self.options.node.as_deref())
    }

    pub fn share(&self) -> Share {
        Share::of(self.options.node.as_deref())
    }

    async fn run(self: Rc<Console>, Work { request, peer, location, reply, permit }: Work) {
        let late = || {
            ApiError::unavailable(format!(
                "the cluster did not respond within {} s; a change may still take effect",
                CALL_TIMEOUT.as_secs()
            ))
        };
        let mut entry = Entry::new(peer);
        let result = timeout(CALL_TIMEOUT, self.clone().respond(request, peer, location, &mut entry)).await;
        let response = result.unwrap_or_else(|_| Err(late())).unwrap_or_else(|error| error.response());
        drop(permit);
        entry.record(&self, response.status());
        // The browser may have gone.
        let _ = reply.send(response);
    }

    async fn respond(
        self: Rc<Console>,
        request: Request,
        peer: IpAddr,
        location: Location,
        entry: &mut Entry,
    ) -> Result<Response, ApiError> {
        let (head, body) = request.into_parts();
        let path = &head.uri.path()[api::PREFIX.len()..];
        match (&head.method, path) {
            (&Method::GET, "session") => return Ok(sessions::describe(&self, &head.headers)),
            (&Method::POST, "sign-out") => return Ok(sessions::sign_out(&self, &head.headers)),
            (&Method::POST, "sign-in") => {
                let params = params(&head, body, BODY_BYTES_MAX).await?.only("user password mechanism")?;
                *entry = Entry::sign_in(peer, &params);
                return sessions::sign_in(&self, peer, location, &head.headers, &params).await;
            }
            _ => {}
        }
        let session = self.sessions.of(&self, &head.headers)?;
        let route @ Route { effect, has_records, parameters, handler, .. } = api::route(&head.method, path)?;
        if *effect == Effect::Write && self.options.is_read_only {
            return Err(ApiError::forbidden("the console is read-only"));
        }
        let slot = has_records.then(|| self.take_slot(session.owner()).map(Rc::new)).transpose()?;
        let body_bytes_max = if *has_records { RECORD_BODY_BYTES_MAX } else { BODY_BYTES_MAX };
        let params = Rc::new(params(&head, body, body_bytes_max).await?.only(parameters)?);
        *entry = Entry::call(peer, route, session.identity.principal.clone(), &params);
        // After the body has arrived, so that a slow sender cannot outwait the check.
        host_acls::check(&self, location, &session).await?;
        let connection = session.connection().await?;
        let call = Call {
            console: self,
            location,
            peer,
            version: head.version,
            audit: entry.clone(),
            session,
            connection,
            params,
            report: Report::default(),
            _slot: slot,
        };
        Ok(match handler(&call).await? {
            Reply::Other(response) => response,
            Reply::Json(mut value) => {
                let warnings = call.report.warnings();
                if !warnings.is_empty() {
                    value["warnings"] = warnings.into();
                }
                reply::json(StatusCode::OK, &value)
            }
        })
    }
}

async fn params(head: &Parts, body: Body, bytes_max: usize) -> Result<Params, ApiError> {
    if head.method == Method::GET {
        return Ok(Params::from_query(head.uri.query().unwrap_or_default()));
    }
    if head.uri.query().is_some() {
        return Err(ApiError::invalid("a POST request takes its parameters in the body, not in the query string"));
    }
    match timeout(BODY_TIMEOUT, axum::body::to_bytes(body, bytes_max)).await {
        Ok(Ok(bytes)) => Params::from_json(bytes),
        Ok(Err(error)) => Err(ApiError::new(
            StatusCode::PAYLOAD_TOO_LARGE,
            format!("cannot read the body, which may have {bytes_max} bytes: {error}"),
        )),
        Err(_) => Err(ApiError::new(StatusCode::REQUEST_TIMEOUT, "the body did not arrive in time")),
    }
}
