//! An HTTP/1.1 client for a node's admin port and other plain HTTP.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// A status page of thousands of calls fits.
const ANSWER_BYTES_MAX: u64 = 16 << 20;

/// GETs a path; the body of a 200, else an error.
pub async fn get(address: SocketAddr, path: &str) -> Result<String> {
    let answer = timeout(REQUEST_TIMEOUT, request(address, &format!("GET {path}"), "", "")).await;
    let (status, body) =
        answer.with_context(|| format!("http://{address}{path} does not answer"))??;
    if status != 200 {
        bail!("http://{address}{path} answered {status}: {}", body.trim());
    }
    Ok(body)
}

/// Returns the status and the body. `line` is like `POST /path`, and each of `headers` ends in CRLF.
pub async fn request(
    address: SocketAddr,
    line: &str,
    headers: &str,
    body: &str,
) -> Result<(u16, String)> {
    let path = line.split_once(' ').unwrap_or_default().1;
    let stream = TcpStream::connect(address).await;
    let mut stream = stream.with_context(|| format!("http://{address}{path} does not answer"))?;
    let length = body.len();
    let request = format!(
        "{line} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n{headers}Content-Length: {length}\r\n\r\n{body}"
    );
    stream.write_all(request.as_bytes()).await?;
    let mut answer = Vec::new();
    stream.take(ANSWER_BYTES_MAX).read_to_end(&mut answer).await?;
    let answer = String::from_utf8_lossy(&answer);
    let (head, body) = answer.split_once("\r\n\r\n").context("an HTTP response without headers")?;
    let status = head.split_whitespace().nth(1).and_then(|status| status.parse().ok());
    let is_chunked = head.to_ascii_lowercase().contains("transfer-encoding: chunked");
    let body = if is_chunked { unchunk(body)? } else { body.to_owned() };
    Ok((status.context("an HTTP response without a status")?, body))
}

/// RFC 9112 §7.1, without trailers.
fn unchunk(mut body: &str) -> Result<String> {
    let mut whole = String::new();
    loop {
        let (size, rest) = body.split_once("\r\n").context("a chunk without a size")?;
        let size = size.split(';').next().unwrap_or_default().trim();
        let size = usize::from_str_radix(size, 16).context("a chunk size that is not a number")?;
        if size == 0 {
            return Ok(whole);
        }
        whole.push_str(rest.get(..size).context("a chunk shorter than its size")?);
        body = rest.get(size + 2..).context("a chunk without an end")?;
    }
}

/// Sums the samples of one metric in the Prometheus text format.
pub fn sum(text: &str, name: &str) -> f64 {
    let samples = text.lines().filter_map(|line| {
        let rest = line.strip_prefix(name)?;
        let value = match rest.strip_prefix('{') {
            Some(labelled) => labelled.rsplit_once("} ")?.1,
            None => rest.strip_prefix(' ')?,
        };
        value.trim().parse::<f64>().ok()
    });
    samples.sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chunks_are_joined() {
        assert_eq!(unchunk("5\r\nhello\r\n6;x=1\r\n world\r\n0\r\n\r\n").unwrap(), "hello world");
        assert!(unchunk("5\r\nhel").is_err());
    }
}
