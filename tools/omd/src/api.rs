// SPDX-License-Identifier: GPL-2.0-only
//! The routes of the HTTP API. Documentation/openmosix/guide/daemon.rst describes them.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::body::Bytes;
use axum::extract::{FromRequestParts, Path, Query, State};
use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Extension, Json, Router, middleware};
use mosix::document::Document;
use mosix::{Error, System};
use programs::web::Link;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::action::{self, Action, Operation};
use crate::caller::Caller;
use crate::failure::{Failure, Result};
use crate::guard::{self, Channel, SignedIn};
use crate::history::Range;
use crate::outcomes::Outcome;
use crate::session::TOKEN_LIFE;
use crate::state::{Daemon, lock};
use crate::{metrics, page, peer, processes, stream};

type Shared = State<Arc<Daemon>>;

/// The default and the maximum time for which `/v1/processes` waits for a node, in milliseconds.
const WAIT_MS: u64 = 1500;
const MAX_WAIT_MS: u64 = 10_000;

pub fn routes(daemon: &Arc<Daemon>) -> Router {
    let routes = page::routes()
        .route("/v1/link", post(link))
        .route("/v1/session", post(sign_in).get(session).delete(sign_out))
        .route("/v1/status", get(status))
        .route("/v1/nodes", get(nodes))
        .route("/v1/guests", get(guests))
        .route("/v1/history", get(history))
        .route("/v1/events", get(stream::events))
        .route("/v1/processes", get(list_processes))
        .route("/v1/processes/{pid}/why", get(why))
        .route("/v1/processes/{pid}/{operation}", post(control_process))
        .route("/v1/actions/{id}", get(outcome))
        .route("/v1/node/{operation}", post(control_node));
    finish(routes, daemon)
}

pub fn metrics_routes(daemon: &Arc<Daemon>) -> Router {
    finish(Router::new(), daemon)
}

fn finish(routes: Router<Arc<Daemon>>, daemon: &Arc<Daemon>) -> Router {
    routes
        .route("/metrics", get(metrics::scrape))
        .fallback(async || not_found())
        .method_not_allowed_fallback(async || {
            Failure::new(
                StatusCode::METHOD_NOT_ALLOWED,
                "use GET for a query and POST for an action",
            )
        })
        .layer(middleware::from_fn(guard::check))
        .with_state(Arc::clone(daemon))
}

fn not_found() -> Failure {
    Failure::new(StatusCode::NOT_FOUND, "no such resource; see omd(8)")
}

fn document(name: &'static str, value: &impl Serialize) -> Result<Response> {
    Ok(Json(Document { name, value }).into_response())
}

/// Extracts the query parameters, and reports errors as a [`Failure`].
pub struct Parameters<T>(pub T);

impl<T: DeserializeOwned, S: Sync> FromRequestParts<S> for Parameters<T> {
    type Rejection = Failure;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self> {
        Query::try_from_uri(&parts.uri).map(|Query(it)| Self(it)).map_err(Failure::invalid)
    }
}

/// Parses a body as JSON whatever its content type, so that a plain `curl -d` works.
fn parse<T: DeserializeOwned>(body: &[u8], example: &str) -> Result<T> {
    let body = body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(body);
    serde_json::from_slice(body)
        .map_err(|error| Failure::invalid(format!("expected JSON such as {example}: {error}")))
}

async fn link(State(daemon): Shared, Extension(channel): Extension<Channel>) -> Result<Response> {
    let Channel::Unix(caller) = channel else {
        return Err(Failure::forbidden("only 'openmosix web' can create a link"));
    };
    let token = lock(&daemon.sessions).invite(caller?, Instant::now())?;
    let port = daemon.page.port();
    let address = match daemon.page.ip().is_unspecified() {
        true => SocketAddr::from((Ipv4Addr::LOCALHOST, port)),
        false => daemon.page,
    };
    // A browser sends no fragment, so the token reaches no log, and a preview cannot use it up.
    let url = format!("http://{address}/#token={token}");
    document("link", &Link { url, token, port, expires_seconds: TOKEN_LIFE.as_secs() })
}

async fn sign_in(State(daemon): Shared, body: Bytes) -> Result<Response> {
    #[derive(Deserialize)]
    struct Request {
        #[serde(default)]
        token: String,
    }
    let Request { token } = parse(&body, r#"{"token": "..."}"#)?;
    let Some(secret) = lock(&daemon.sessions).redeem(token.trim(), Instant::now())? else {
        let message = "the link is used or has expired; run 'openmosix web' for a new one";
        return Err(Failure::new(StatusCode::UNAUTHORIZED, message));
    };
    document("session", &json!({ "secret": secret }))
}

async fn session(SignedIn(caller): SignedIn) -> Result<Response> {
    document(
        "session",
        &json!({"uid": caller.uid, "user": caller.user, "admin": caller.is_admin()}),
    )
}

async fn sign_out(State(daemon): Shared, _: SignedIn, headers: HeaderMap) -> StatusCode {
    lock(&daemon.sessions).end(guard::bearer(&headers).unwrap_or_default());
    StatusCode::NO_CONTENT
}

async fn status(State(daemon): Shared, _: SignedIn) -> Result<Response> {
    document("status", &daemon.read(System::overview).await?)
}

async fn nodes(State(daemon): Shared, _: SignedIn) -> Result<Response> {
    document("nodes", &daemon.read(System::nodes).await?)
}

async fn guests(State(daemon): Shared, _: SignedIn) -> Result<Response> {
    document("guests", &daemon.read(System::guests).await?)
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct HistoryQuery {
    node: Option<u16>,
    #[serde(default)]
    range: Range,
}

async fn history(
    State(daemon): Shared,
    _: SignedIn,
    Parameters(query): Parameters<HistoryQuery>,
) -> Result<Response> {
    let now = daemon.system.uptime()?.as_secs();
    document("history", &lock(&daemon.history).chart(query.node, query.range, now))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ProcessQuery {
    wait_ms: Option<u64>,
    #[serde(default)]
    max_age_ms: u64,
}

async fn list_processes(
    State(daemon): Shared,
    SignedIn(caller): SignedIn,
    Parameters(query): Parameters<ProcessQuery>,
) -> Result<Response> {
    let wait = Duration::from_millis(query.wait_ms.unwrap_or(WAIT_MS).min(MAX_WAIT_MS));
    let max_age = Duration::from_millis(query.max_age_ms);
    let text = processes::document(&daemon, &caller, wait, max_age).await?;
    Ok(([(header::CONTENT_TYPE, "application/json")], text).into_response())
}

/// The parameters of an action. A misspelled one must not select this node instead of another.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ActionQuery {
    /// The node that executes the action.
    #[serde(alias = "id")]
    home: Option<u16>,
    wait_ms: Option<u64>,
}

impl IntoResponse for Outcome {
    fn into_response(self) -> Response {
        match self {
            Self::Running(id) => {
                (StatusCode::ACCEPTED, document("action", &json!({ "id": id }))).into_response()
            }
            Self::Finished(result) => result.map(Json).into_response(),
        }
    }
}

async fn execute(
    daemon: Arc<Daemon>,
    caller: Arc<Caller>,
    query: ActionQuery,
    action: Action,
) -> Result<Outcome> {
    let remote = query.home.filter(|node| ![0, daemon.me()].contains(node));
    if remote.is_some() && !caller.is_admin() {
        return Err(Failure::forbidden(
            "only root can control another node or its processes; log in on that node instead",
        ));
    }
    let (shared, uid) = (Arc::clone(&daemon), caller.uid);
    let run = async move {
        match remote {
            Some(node) => peer::act(&shared, node, action).await,
            None => action::run(&shared, &caller, action).await,
        }
    };
    let wait = query.wait_ms.map_or(Duration::MAX, Duration::from_millis);
    daemon.outcomes.start(uid, wait, run).await
}

async fn outcome(
    State(daemon): Shared,
    SignedIn(caller): SignedIn,
    Path(id): Path<String>,
) -> Result<Outcome> {
    daemon.outcomes.get(caller.uid, id.parse().map_err(|_| not_found())?)
}

fn pid(word: &str) -> Result<u32> {
    let pid = word.parse().ok().filter(|pid| *pid != 0);
    pid.ok_or_else(|| Failure::invalid(format!("'{word}' is not a process id")))
}

async fn why(
    State(daemon): Shared,
    SignedIn(caller): SignedIn,
    Path(word): Path<String>,
    Parameters(query): Parameters<ActionQuery>,
) -> Result<Outcome> {
    execute(daemon, caller, query, Action::Process(pid(&word)?, Operation::Why)).await
}

/// Resolves the target of a migration. The tool receives only a number, never the client's text.
async fn target(daemon: &Daemon, body: &[u8]) -> Result<Operation> {
    #[derive(Deserialize)]
    struct Request {
        target: Value,
    }
    let word = match parse::<Request>(body, r#"{"target": 2}"#)?.target {
        Value::String(word) => word.trim().to_ascii_lowercase(),
        other => other.to_string(),
    };
    if word == "balance" {
        return Ok(Operation::Balance);
    }
    if let Ok(place) = word.parse() {
        return Ok(Operation::Goto(place));
    }
    let find = move |system: &System| {
        let unknown = format!("'{word}' is not home, balance, or the number or name of a node");
        system.names().find(&word)?.ok_or(Error::Usage(unknown))
    };
    Ok(Operation::Goto(daemon.read(find).await?.into()))
}

async fn control_process(
    State(daemon): Shared,
    SignedIn(caller): SignedIn,
    Path((word, operation)): Path<(String, String)>,
    Parameters(query): Parameters<ActionQuery>,
    body: Bytes,
) -> Result<Outcome> {
    let operation = match operation.as_str() {
        "goto" | "migrate" => target(&daemon, &body).await?,
        "lock" => Operation::Lock,
        "unlock" => Operation::Unlock,
        "checkpoint" => Operation::Checkpoint,
        _ => return Err(not_found()),
    };
    execute(daemon, caller, query, Action::Process(pid(&word)?, operation)).await
}

async fn control_node(
    State(daemon): Shared,
    SignedIn(caller): SignedIn,
    Path(operation): Path<String>,
    Parameters(query): Parameters<ActionQuery>,
) -> Result<Outcome> {
    let action = match operation.as_str() {
        "drain" => Action::Drain,
        "resume" => Action::Resume,
        _ => return Err(not_found()),
    };
    execute(daemon, caller, query, action).await
}
