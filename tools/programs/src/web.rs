// SPDX-License-Identifier: GPL-2.0-only
//! `openmosix web`: asks the daemon for a link to the cluster page.

use std::io::{self, ErrorKind, IsTerminal, Read, Write};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

use mosix::{Error, Result, System};
use serde::{Deserialize, Serialize};

use crate::output::{Json, say};

/// The daemon's Unix socket, relative to the root directory. It identifies the calling user.
pub const SOCKET: &str = "run/openmosix/omd.sock";

const TIMEOUT: Duration = Duration::from_secs(30);

/// A link that signs one browser in.
#[derive(Debug, Serialize, Deserialize)]
pub struct Link {
    /// The address of the page, with the token.
    pub url: String,
    /// The one-time token.
    pub token: String,
    /// The port of the page.
    pub port: u16,
    /// The number of seconds for which the token is valid.
    pub expires_seconds: u64,
}

#[derive(Deserialize)]
#[serde(untagged)]
enum Answer {
    Link { link: Link },
    Error { error: Refusal },
}

#[derive(Deserialize)]
struct Refusal {
    message: String,
}

/// Sends the request, and returns the whole response. HTTP/1.0 rules out a chunked body.
fn exchange(socket: &Path) -> io::Result<String> {
    let mut stream = UnixStream::connect(socket)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.write_all(b"POST /v1/link HTTP/1.0\r\nContent-Length: 0\r\n\r\n")?;
    let mut response = String::new();
    stream.read_to_string(&mut response)?;
    Ok(response)
}

/// Prints a link for the calling user.
pub fn print_link(system: &System, json: &Json) -> Result<()> {
    system.require_openmosix()?;
    let socket = system.path(SOCKET);
    let response = exchange(&socket).map_err(|error| match error.kind() {
        ErrorKind::NotFound | ErrorKind::ConnectionRefused => {
            Error::NoAnswer("omd is not running; start it with 'sudo systemctl start omd'".into())
        }
        ErrorKind::WouldBlock | ErrorKind::ConnectionReset | ErrorKind::BrokenPipe => {
            Error::NoAnswer("omd does not answer; see 'systemctl status omd'".into())
        }
        _ => Error::io(&socket, error),
    })?;
    let body = response.split_once("\r\n\r\n").map_or("", |(_, body)| body);
    let link = match serde_json::from_str(body) {
        Ok(Answer::Link { link }) => link,
        Ok(Answer::Error { error }) => return Err(Error::Me(error.message)),
        Err(_) => return Err(Error::format(&socket, format!("unexpected answer '{body}'"))),
    };
    json.print("link", &link, || format!("{}\n", link.url))?;
    if io::stderr().is_terminal() {
        let (minutes, port) = (link.expires_seconds / 60, link.port);
        say("openmosix", format_args!("the link works once, within {minutes} minutes"));
        if std::env::var_os("SSH_CONNECTION").is_some() {
            let forward = format!("ssh -L {port}:127.0.0.1:{port}");
            say(
                "openmosix",
                format_args!("to open it on your own computer, log in with {forward}"),
            );
        }
    }
    Ok(())
}
