// SPDX-License-Identifier: GPL-2.0-only
//! The checks that every HTTP request passes, and the identification of its user.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::body::{self, Body, HttpBody};
use axum::extract::{FromRequestParts, Request};
use axum::http::request::Parts;
use axum::http::uri::Authority;
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};

use crate::caller::Caller;
use crate::failure::{Failure, Result};
use crate::state::{Daemon, lock};

/// The time that a client has for the headers of a request, and again for its body.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum size of a request body.
const MAX_BODY: usize = 4096;

/// The headers of every response. The policy lets the page load nothing but its own files.
const HEADERS: [(HeaderName, &str); 4] = [
    (
        header::CONTENT_SECURITY_POLICY,
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
         connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
         require-trusted-types-for 'script'",
    ),
    (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    (header::REFERRER_POLICY, "same-origin"),
    (header::CACHE_CONTROL, "no-store"),
];

/// The socket on which a request has arrived.
#[derive(Clone)]
pub enum Channel {
    /// The Unix socket, where the kernel identifies the user.
    Unix(Result<Arc<Caller>>),
    /// The page's port, with the local address of the connection.
    Web(IpAddr),
    /// The port that serves only metrics.
    Metrics,
}

/// Middleware that refuses foreign, oversized and slow requests.
pub async fn check(request: Request, next: Next) -> Response {
    let mut response = match admit(request).await {
        Ok(request) => next.run(request).await,
        Err(failure) => ([(header::CONNECTION, "close")], failure).into_response(),
    };
    response
        .headers_mut()
        .extend(HEADERS.map(|(name, text)| (name, HeaderValue::from_static(text))));
    response
}

async fn admit(request: Request) -> Result<Request> {
    if let Some(Channel::Web(local)) = request.extensions().get() {
        check_site(request.headers(), *local)?;
    }
    let (parts, content) = request.into_parts();
    let too_large = || {
        let message = format!("the request body is incomplete or exceeds {MAX_BODY} bytes");
        Failure::new(StatusCode::PAYLOAD_TOO_LARGE, message)
    };
    if content.size_hint().lower() > MAX_BODY as u64 {
        return Err(too_large());
    }
    let content = tokio::time::timeout(REQUEST_TIMEOUT, body::to_bytes(content, MAX_BODY))
        .await
        .map_err(|_| Failure::new(StatusCode::REQUEST_TIMEOUT, "the request body is too slow"))?
        .map_err(|_| too_large())?;
    Ok(Request::from_parts(parts, Body::from(content)))
}

/// Refuses requests that another web site has caused, directly or by DNS rebinding.
fn check_site(headers: &HeaderMap, local: IpAddr) -> Result<()> {
    let host = headers.get(header::HOST).and_then(|host| host.to_str().ok()).unwrap_or_default();
    if headers.get_all(header::HOST).iter().count() != 1 || !is_own_host(host, local) {
        return Err(Failure::forbidden(
            "the Host header does not name this machine; use localhost or its IP address",
        ));
    }
    let own = format!("http://{host}");
    let is_own = |origin: &HeaderValue| origin.as_bytes().eq_ignore_ascii_case(own.as_bytes());
    if !headers.get_all(header::ORIGIN).iter().all(is_own) {
        return Err(Failure::forbidden("requests from another origin are refused"));
    }
    Ok(())
}

/// Ignores the port, which differs behind a forwarder such as `ssh -L`.
fn is_own_host(host: &str, local: IpAddr) -> bool {
    let Some(authority) = host.parse::<Authority>().ok().filter(|_| !host.contains('@')) else {
        return false;
    };
    match authority.host().trim_matches(['[', ']']).parse::<IpAddr>() {
        Ok(address) => address.is_loopback() || address == local,
        Err(_) => authority.host().eq_ignore_ascii_case("localhost"),
    }
}

/// Returns the session secret in the `Authorization` header.
pub fn bearer(headers: &HeaderMap) -> Option<&str> {
    let (scheme, secret) = headers.get(header::AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then(|| secret.trim())
}

/// Extracts the user of a request, and refuses an anonymous request.
pub struct SignedIn(pub Arc<Caller>);

impl FromRequestParts<Arc<Daemon>> for SignedIn {
    type Rejection = Failure;

    async fn from_request_parts(parts: &mut Parts, daemon: &Arc<Daemon>) -> Result<Self> {
        if let Some(Channel::Unix(caller)) = parts.extensions.get() {
            return caller.clone().map(Self);
        }
        let owner = |secret| lock(&daemon.sessions).owner(secret, Instant::now());
        bearer(&parts.headers).and_then(owner).map(Self).ok_or_else(|| {
            Failure::new(StatusCode::UNAUTHORIZED, "not signed in; run 'openmosix web' for a link")
        })
    }
}
