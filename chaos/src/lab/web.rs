//! The web server of a customer's program, as small as drills and tests need it.

use std::net::IpAddr;
use std::sync::{Arc, Mutex, PoisonError};

use anyhow::{Context as _, Result};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;

const REQUEST_BYTES_MAX: u64 = 16 << 20;
const POSTS_MAX: usize = 100_000;

/// What a node asked.
#[derive(Debug, Clone)]
pub struct Request {
    pub path: String,
    pub body: Vec<u8>,
}

impl Request {
    /// A field of its form, if that has only letters, digits and "+".
    pub fn field(&self, name: &str) -> String {
        let form = String::from_utf8_lossy(&self.body);
        let value = form.split('&').find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='));
        value.unwrap_or_default().replace("%2B", "+")
    }
}

/// From a request to XML, or to a sound if the path ends in `.wav`.
pub type Pages = Box<dyn Fn(&Request) -> Vec<u8> + Send + Sync>;

struct Shared {
    pages: Pages,
    posts: Mutex<Vec<Request>>,
}

/// Serves until it is dropped.
pub struct WebServer {
    /// Without a slash at its end.
    pub url: String,
    shared: Arc<Shared>,
    task: JoinHandle<()>,
}

impl WebServer {
    /// On a free port of this address.
    pub async fn start(ip: IpAddr, pages: Pages) -> Result<Self> {
        let listener = TcpListener::bind((ip, 0)).await?;
        let url = format!("http://{}", listener.local_addr()?);
        let shared = Arc::new(Shared { pages, posts: Mutex::default() });
        let served = Arc::clone(&shared);
        let task = tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(answer(stream, Arc::clone(&served)));
            }
        });
        Ok(Self { url, shared, task })
    }

    /// All requests with a body so far, in order.
    pub fn posts(&self) -> Vec<Request> {
        self.shared.posts.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

impl std::fmt::Debug for WebServer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.url)
    }
}

impl Drop for WebServer {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn answer(mut stream: TcpStream, shared: Arc<Shared>) -> Result<()> {
    let request = read(&mut stream).await?;
    let page = (shared.pages)(&request);
    let kind = if request.path.ends_with(".wav") { "audio/wav" } else { "text/xml" };
    if !request.body.is_empty() {
        let mut posts = shared.posts.lock().unwrap_or_else(PoisonError::into_inner);
        posts.push(request);
        posts.truncate(POSTS_MAX);
    }
    let head = format!(
        "HTTP/1.1 200 OK\r\ncontent-type: {kind}\r\ncontent-length: {}\r\n\
         cache-control: max-age=600\r\nconnection: close\r\n\r\n",
        page.len()
    );
    Ok(stream.write_all(&[head.into_bytes(), page].concat()).await?)
}

async fn read(stream: &mut TcpStream) -> Result<Request> {
    let mut reader = BufReader::new(stream.take(REQUEST_BYTES_MAX));
    let mut head = String::new();
    while reader.read_line(&mut head).await? > "\r\n".len() {}
    let path = head.split(' ').nth(1).context("no request")?.to_owned();
    head.make_ascii_lowercase();
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    let mut body = Vec::new();
    reader.take(length.unwrap_or(0)).read_to_end(&mut body).await?;
    Ok(Request { path, body })
}
