//! Carries a user's requests to the registry. Only the broker's own registry gets the user's credentials.

use crate::call::Call;
use crate::options::{LocalFuture, LocalRegistry, Registry};
use axum::http::{HeaderValue, Method, header};
use operations::schemas::{
    HttpTransport, RegistryClient, Request, Response, Transport, TransportError, authorization_header,
};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// Leaves a search the time to report why it could not decode.
const READ_TIMEOUT: Duration = Duration::from_secs(10);

/// What a client is made from. Unlike a client, it can move to another thread.
pub struct Route {
    registry: Result<Registry, String>,
    authorization: Option<HeaderValue>,
    peer: IpAddr,
}

struct InProcess {
    registry: Arc<dyn LocalRegistry>,
    authorization: Option<HeaderValue>,
    peer: IpAddr,
}

impl Route {
    pub fn of(call: &Call) -> Route {
        let (registry, authorization) =
            (call.console.options.registry.clone(), call.session.identity.authorization.clone());
        Route { registry, authorization, peer: call.peer }
    }

    /// The error says why there is no registry.
    pub fn client(self) -> Result<RegistryClient, String> {
        let Route { registry, authorization, peer } = self;
        match registry {
            Ok(Registry::Local(registry)) => Ok(RegistryClient::new(InProcess { registry, authorization, peer })),
            Ok(Registry::External(settings)) => Ok(RegistryClient::new(HttpTransport::new(*settings))),
            Err(why) => Err(format!("the console has no schema registry: {why}")),
        }
    }
}

impl Transport for InProcess {
    fn name(&self) -> String {
        "this broker".to_owned()
    }

    fn send(&self, mut request: Request) -> LocalFuture<'_, Result<Response, TransportError>> {
        request.headers_mut().extend(self.authorization.clone().map(|value| (header::AUTHORIZATION, value)));
        let limit = if request.method() == Method::GET { READ_TIMEOUT } else { Duration::MAX };
        Box::pin(async move {
            let response = timeout(limit, self.registry.handle(request, self.peer)).await;
            response.map_err(|_| format!("no response within {} s", limit.as_secs()).into())
        })
    }
}

/// The Authorization header for a user's password, or without a user for a token.
pub fn authorization(user: Option<&str>, secret: &str) -> Option<HeaderValue> {
    match user {
        Some(user) => authorization_header("Basic", &format!("{user}:{secret}")).ok(),
        None => authorization_header("Bearer", secret).ok(),
    }
}
