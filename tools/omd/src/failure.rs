// SPDX-License-Identifier: GPL-2.0-only
//! The error of a request: an HTTP status and a sentence for the user.

use std::fmt::Display;

use axum::Json;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use mosix::document::Document;
use mosix::{Error, Exit};
use serde::{Deserialize, Serialize};

pub type Result<T> = std::result::Result<T, Failure>;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Failure {
    pub status: u16,
    pub message: String,
}

impl Failure {
    pub fn new(status: StatusCode, message: impl Display) -> Self {
        Self { status: status.as_u16(), message: message.to_string() }
    }

    pub fn invalid(message: impl Display) -> Self {
        Self::new(StatusCode::BAD_REQUEST, message)
    }

    pub fn forbidden(message: impl Display) -> Self {
        Self::new(StatusCode::FORBIDDEN, message)
    }

    pub fn busy() -> Self {
        let message = "too many actions are in progress; wait until one has finished";
        Self::new(StatusCode::TOO_MANY_REQUESTS, message)
    }

    pub fn internal(message: impl Display) -> Self {
        Self::new(StatusCode::INTERNAL_SERVER_ERROR, message)
    }

    /// Converts the exit status of a tool.
    pub fn of_exit(code: i32, message: impl Display) -> Self {
        let status = match code {
            _ if code == Exit::Usage as i32 => StatusCode::BAD_REQUEST,
            _ if code == Exit::Unreachable as i32 => StatusCode::SERVICE_UNAVAILABLE,
            _ if code == Exit::NotPermitted as i32 => StatusCode::FORBIDDEN,
            _ => StatusCode::CONFLICT,
        };
        Self::new(status, message)
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        match error {
            Error::NoProcess(_) | Error::NoNode(_) => Self::new(StatusCode::NOT_FOUND, error),
            _ if error.exit() == Exit::Failed => Self::internal(error),
            _ => Self::of_exit(error.exit() as i32, error),
        }
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        let status = StatusCode::from_u16(self.status).unwrap_or(StatusCode::BAD_GATEWAY);
        let challenge =
            (status == StatusCode::UNAUTHORIZED).then_some([(header::WWW_AUTHENTICATE, "Bearer")]);
        (status, challenge, Json(Document { name: "error", value: &self })).into_response()
    }
}
