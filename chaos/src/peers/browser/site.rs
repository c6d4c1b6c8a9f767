//! Serves the test page on loopback, which browsers count as a secure origin.

use std::net::TcpListener;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::task::{JoinHandle, JoinSet};

use super::launch::open_in;

#[derive(Debug)]
pub(super) struct Site {
    pub(super) url: String,
    task: JoinHandle<()>,
}

impl Site {
    pub(super) fn start(namespace: Option<&str>) -> Result<Self> {
        let listener = open_in(namespace, || TcpListener::bind("127.0.0.1:0"))?;
        listener.set_nonblocking(true)?;
        let url = format!("http://{}/index.html", listener.local_addr()?);
        let listener = tokio::net::TcpListener::from_std(listener)?;
        let task = tokio::spawn(async move {
            let mut requests = JoinSet::new();
            while let Ok((stream, _)) = listener.accept().await {
                requests.spawn(serve(stream));
            }
        });
        Ok(Self { url, task })
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Returns the directory into which `tests/run browser` has built the page.
pub(super) fn directory() -> Result<PathBuf> {
    let default = Path::new(env!("CARGO_MANIFEST_DIR")).join("../target/tools/browser");
    let dir = std::env::var_os("VOXMESH_BROWSER_PAGE").map_or(default, PathBuf::from);
    let is_built = dir.join("page.js").is_file();
    ensure!(is_built, "{} lacks the test page. Type: tests/run browser", dir.display());
    Ok(dir)
}

async fn serve(mut stream: TcpStream) -> Result<()> {
    let mut lines = BufReader::new(&mut stream).lines();
    let request = lines.next_line().await?.unwrap_or_default();
    while lines.next_line().await?.is_some_and(|line| !line.is_empty()) {}
    let (name, kind) = match request.split(' ').nth(1).context("no path")? {
        "/index.html" => ("index.html", "text/html; charset=utf-8"),
        "/page.js" => ("page.js", "text/javascript"),
        "/worklet.js" => ("worklet.js", "text/javascript"),
        _ => return Ok(stream.write_all(b"HTTP/1.0 404 Not Found\r\n\r\n").await?),
    };
    let head = format!("HTTP/1.0 200 OK\r\nContent-Type: {kind}\r\n\r\n");
    let body = tokio::fs::read(directory()?.join(name)).await?;
    Ok(stream.write_all(&[head.into_bytes(), body].concat()).await?)
}
