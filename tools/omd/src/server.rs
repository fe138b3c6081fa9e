// SPDX-License-Identifier: GPL-2.0-only
//! The listening sockets, and the limits on their connections.

use std::fs::{self, File, Permissions};
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::sync::Arc;
use std::time::Duration;

use axum::{Extension, Router};
use hyper::server::conn::http1;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use mosix::{Error, Result, System};
use nix::errno::Errno;
use nix::fcntl::{Flock, FlockArg};
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use socket2::{Domain, SockRef, Socket, Type};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream, UnixListener};
use tokio::task::AbortHandle;

use crate::caller::Caller;
use crate::guard::{Channel, REQUEST_TIMEOUT};
use crate::state::Daemon;
use crate::{api, peer};

/// The maximum size of the request line and the headers.
const MAX_HEAD: usize = 16 << 10;
/// The maximum number of connections to one socket.
const MAX_CONNECTIONS: usize = 2048;
/// The maximum number of connections from one address. All local users share one.
const MAX_PER_ADDRESS: usize = 512;
/// The maximum number of connections of one user to the Unix socket, or of one peer.
const MAX_PER_CLIENT: usize = 64;
/// The time for which a client may leave a response unread.
const SEND_TIMEOUT: Duration = Duration::from_secs(30);
/// The pause after a failed `accept()`, which fails again at once if descriptors have run out.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

pub struct Listeners {
    /// The address of the page, with the actual port.
    pub page: SocketAddr,
    web: std::net::TcpListener,
    metrics: Option<std::net::TcpListener>,
    cluster: std::net::TcpListener,
    unix: std::os::unix::net::UnixListener,
    instance: Flock<File>,
}

fn listen(address: SocketAddr) -> io::Result<std::net::TcpListener> {
    let socket = match Socket::new(Domain::for_address(address), Type::STREAM, None) {
        // The kernel has no IPv6.
        Err(_) if address.is_ipv6() && address.ip().is_unspecified() => {
            return listen((Ipv4Addr::UNSPECIFIED, address.port()).into());
        }
        socket => socket?,
    };
    if address.is_ipv6() {
        socket.set_only_v6(false)?;
    }
    socket.set_reuse_address(true)?;
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    socket.listen(1024)?;
    Ok(socket.into())
}

/// Creates the Unix socket, after locking out a second daemon.
fn listen_unix(system: &System) -> Result<(Flock<File>, std::os::unix::net::UnixListener)> {
    let path = system.path(programs::web::SOCKET);
    let failed = |error| Error::io(&path, error);
    if let Some(directory) = path.parent() {
        fs::create_dir_all(directory).map_err(failed)?;
        fs::set_permissions(directory, Permissions::from_mode(0o755)).map_err(failed)?;
    }
    let file =
        File::options().create(true).append(true).mode(0o600).open(path.with_extension("lock"));
    let instance = match Flock::lock(file.map_err(failed)?, FlockArg::LockExclusiveNonblock) {
        Ok(instance) => instance,
        Err((_, Errno::EWOULDBLOCK)) => return Err(Error::Me("omd is already running".into())),
        Err((_, error)) => return Err(failed(error.into())),
    };
    // If a stale socket cannot be removed, bind() reports it.
    let _ = fs::remove_file(&path);
    let listener = std::os::unix::net::UnixListener::bind(&path).map_err(failed)?;
    listener.set_nonblocking(true).map_err(failed)?;
    fs::set_permissions(&path, Permissions::from_mode(0o666)).map_err(failed)?;
    Ok((instance, listener))
}

impl Listeners {
    pub fn bind(
        system: &System,
        page: SocketAddr,
        metrics: Option<SocketAddr>,
        cluster: SocketAddr,
    ) -> Result<Self> {
        // An administrator's page keeps a connection to every node.
        if let Ok((_, hard)) = getrlimit(Resource::RLIMIT_NOFILE) {
            let _ = setrlimit(Resource::RLIMIT_NOFILE, hard, hard);
        }
        let (instance, unix) = listen_unix(system)?;
        let bind = |address, option| {
            listen(address).map_err(|error| Error::io(format!("{option} {address}"), error))
        };
        let web = bind(page, "--listen")?;
        Ok(Self {
            page: web.local_addr().unwrap_or(page),
            web,
            metrics: metrics.map(|address| bind(address, "--metrics")).transpose()?,
            cluster: bind(cluster, "--cluster")?,
            unix,
            instance,
        })
    }

    /// Serves all sockets. Returns only if one cannot be registered with the runtime.
    pub async fn serve(self, daemon: Arc<Daemon>) -> io::Result<()> {
        let _instance = self.instance;
        let routes = api::routes(&daemon);
        if let Some(metrics) = self.metrics {
            let routes = api::metrics_routes(&daemon);
            tokio::spawn(serve_web(TcpListener::from_std(metrics)?, routes, |_| Channel::Metrics));
        }
        tokio::spawn(serve_web(TcpListener::from_std(self.web)?, routes.clone(), Channel::Web));
        tokio::spawn(serve_unix(UnixListener::from_std(self.unix)?, routes, Arc::clone(&daemon)));
        let cluster = TcpListener::from_std(self.cluster)?;
        let mut connections = Connections::new(MAX_PER_CLIENT);
        daemon.log(&format!("serving the cluster page at http://{}/", daemon.page));
        loop {
            let (stream, from) = accept(&cluster).await;
            let daemon = Arc::clone(&daemon);
            connections.spawn(from, async move { peer::serve(&daemon, stream, from).await });
        }
    }
}

/// The tasks that serve the connections of one socket, oldest first.
///
/// At a limit, a new connection replaces the oldest. Refusing it would let anonymous clients lock
/// the users out by holding connections open.
struct Connections<Client> {
    per_client: usize,
    tasks: Vec<(Client, AbortHandle)>,
}

impl<Client: PartialEq> Connections<Client> {
    fn new(per_client: usize) -> Self {
        Self { per_client, tasks: Vec::new() }
    }

    fn spawn(&mut self, client: Client, serve: impl Future<Output = ()> + Send + 'static) {
        self.tasks.retain(|(_, task)| !task.is_finished());
        let is_own = |(other, _): &(Client, AbortHandle)| *other == client;
        let oldest = if self.tasks.iter().filter(|it| is_own(it)).count() >= self.per_client {
            self.tasks.iter().position(is_own)
        } else {
            (self.tasks.len() >= MAX_CONNECTIONS).then_some(0)
        };
        if let Some(oldest) = oldest {
            self.tasks.remove(oldest).1.abort();
        }
        self.tasks.push((client, tokio::spawn(serve).abort_handle()));
    }
}

async fn accept(listener: &TcpListener) -> (TcpStream, IpAddr) {
    loop {
        let Ok((stream, from)) = listener.accept().await else {
            tokio::time::sleep(ACCEPT_BACKOFF).await;
            continue;
        };
        if stream.set_nodelay(true).is_ok()
            && SockRef::from(&stream).set_tcp_user_timeout(Some(SEND_TIMEOUT)).is_ok()
        {
            return (stream, from.ip().to_canonical());
        }
    }
}

async fn serve_web(listener: TcpListener, routes: Router, channel: fn(IpAddr) -> Channel) {
    let mut connections = Connections::new(MAX_PER_ADDRESS);
    loop {
        let (stream, from) = accept(&listener).await;
        let Ok(local) = stream.local_addr() else { continue };
        let channel = channel(local.ip().to_canonical());
        connections.spawn(from, serve_http(stream, routes.clone(), channel));
    }
}

async fn serve_unix(listener: UnixListener, routes: Router, daemon: Arc<Daemon>) {
    let mut connections = Connections::new(MAX_PER_CLIENT);
    loop {
        let Ok((stream, _)) = listener.accept().await else {
            tokio::time::sleep(ACCEPT_BACKOFF).await;
            continue;
        };
        let Ok(peer) = stream.peer_cred() else { continue };
        let (routes, daemon) = (routes.clone(), Arc::clone(&daemon));
        connections.spawn(peer.uid(), async move {
            let caller = daemon.read(move |_| Ok(Caller::of_peer(&peer))).await;
            serve_http(stream, routes, Channel::Unix(caller.and_then(|it| it.map(Arc::new)))).await;
        });
    }
}

async fn serve_http(stream: impl AsyncRead + AsyncWrite + Unpin, routes: Router, channel: Channel) {
    // The guard needs the channel, and a layer around a router's own layers runs before them.
    let service = TowerToHyperService::new(routes.layer(Extension(channel)));
    let mut http = http1::Builder::new();
    http.timer(TokioTimer::new()).header_read_timeout(REQUEST_TIMEOUT).max_buf_size(MAX_HEAD);
    // An error concerns only this client, and hyper has answered it where possible.
    let _ = http.serve_connection(TokioIo::new(stream), service).await;
}
