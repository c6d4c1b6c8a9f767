//! Upstreams on the ports of the example, which show what has reached them.

use std::io::{BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};

use anyhow::Result;
use tokio_tungstenite::tungstenite::WebSocket;
use tokio_tungstenite::tungstenite::handshake::derive_accept_key;
use tokio_tungstenite::tungstenite::protocol::Role;

use super::site::{Connection, content_length};

pub(super) const LARGE: usize = 25 << 20;
const PORTS: [(&str, u16); 5] =
    [("sip", 8080), ("centre", 8444), ("api", 8480), ("desk", 8445), ("console", 8446)];

pub(super) fn start(names: &[&str]) -> Result<()> {
    for (name, port) in PORTS.into_iter().filter(|(name, _)| names.contains(name)) {
        let listener = TcpListener::bind(("127.0.0.1", port))?;
        std::thread::spawn(move || {
            for socket in listener.incoming().flatten() {
                std::thread::spawn(move || serve(name, socket));
            }
        });
    }
    Ok(())
}

fn serve(name: &str, socket: TcpStream) -> Result<()> {
    socket.set_nodelay(true)?;
    let mut input = Connection(BufReader::new(Box::new(socket.try_clone()?)));
    let request = input.read_until("\r\n\r\n")?;
    respond(name, request, input, socket)
}

pub(super) fn respond(
    name: &str,
    mut request: String,
    mut input: Connection,
    mut socket: TcpStream,
) -> Result<()> {
    let key = request.lines().filter_map(|line| line.split_once(": "));
    let key = key.into_iter().find(|(name, _)| name.eq_ignore_ascii_case("sec-websocket-key"));
    if let Some((_, key)) = key {
        return echo_messages(socket, key);
    }
    if request.starts_with("GET /events ") {
        let head =
            "HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\nVoxmesh-Authenticated: ?1";
        write!(socket, "{head}\r\n\r\ndata: 1\n\n")?;
        std::io::copy(&mut input.0, &mut std::io::sink())?;
    } else if request.contains("/silent ") {
        std::io::copy(&mut input.0, &mut std::io::sink())?;
    } else if request.contains("/large ") {
        write!(socket, "HTTP/1.1 200 OK\r\nContent-Length: {LARGE}\r\n\r\n")?;
        socket.write_all(&vec![0; LARGE])?;
    } else if request.starts_with("POST /too-large ") {
        socket.write_all(b"HTTP/1.1 413 Content Too Large\r\nContent-Length: 0\r\n\r\n")?;
    } else if request.starts_with("PUT /echo ") {
        let length = content_length(&request);
        write!(socket, "HTTP/1.1 200 OK\r\nContent-Length: {length}\r\n\r\n")?;
        std::io::copy(&mut input.0.take(length as u64), &mut socket)?;
    } else {
        if request.contains("transfer-encoding: chunked") {
            request += &input.read_until("0\r\n\r\n")?;
        }
        let body = format!("{name} got {request}");
        let hop = "Connection: close, X-Inner\r\nX-Inner: 1\r\nSet-Cookie: a=1\r\nSet-Cookie: b=2";
        let length = body.len();
        let response =
            format!("HTTP/1.1 200 OK\r\n{hop}\r\nContent-Length: {length}\r\n\r\n{body}");
        socket.write_all(response.as_bytes())?;
    }
    Ok(())
}

fn echo_messages(mut socket: TcpStream, key: &str) -> Result<()> {
    let accept = derive_accept_key(key.as_bytes());
    write!(
        socket,
        "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\
         Sec-WebSocket-Protocol: sip\r\nSec-WebSocket-Accept: {accept}\r\n\r\n"
    )?;
    let mut socket = WebSocket::from_raw_socket(socket, Role::Server, None);
    loop {
        let message = socket.read()?;
        socket.send(message)?;
    }
}
