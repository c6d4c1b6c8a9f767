//! Counts the objects of a request before it is decoded: two bytes on the wire take a kilobyte in memory.

use std::convert::Infallible;

use control_core::config::{OBJECTS_MAX, PLAN_BYTES_MAX};
use prost::encoding::{DecodeContext, decode_key, skip_field};
use proto::control::config_server::ConfigServer;
use tonic::body::Body;
use tonic::codegen::{Service as _, http};
use tonic::{Code, Status};

use crate::api::router::REQUEST_BYTES_MAX;
use crate::api::{Api, Failure};

/// The flag and the length before a gRPC message.
const PREFIX_BYTES: usize = 5;
/// Room for the fields beside the objects.
const OTHER_FIELDS_MAX: usize = 16;

pub(in crate::api) async fn call(
    server: ConfigServer<Api>,
    request: http::Request<Body>,
) -> Result<http::Response<Body>, Infallible> {
    let is_plan = request.uri().path().ends_with("/Plan");
    let limit = if is_plan { PLAN_BYTES_MAX } else { REQUEST_BYTES_MAX };
    let (parts, body) = request.into_parts();
    let failure = match axum::body::to_bytes(axum::body::Body::new(body), limit).await {
        Ok(bytes) if has_too_many_fields(&bytes) => too_many_objects(),
        Ok(bytes) => {
            let request =
                http::Request::from_parts(parts, Body::new(axum::body::Body::from(bytes)));
            return server.max_decoding_message_size(limit).call(request).await;
        }
        Err(_) => {
            let message =
                format!("the request has more than {limit} bytes, or broke off: split it");
            Failure::new(Code::OutOfRange, "LIMIT", message)
        }
    };
    Ok(Status::from(failure).into_http())
}

pub(super) fn too_many_objects() -> Failure {
    Failure::invalid(format!("objects has more than {OBJECTS_MAX} entries: use several sets"))
}

fn has_too_many_fields(body: &[u8]) -> bool {
    let mut rest = body.get(PREFIX_BYTES..).unwrap_or_default();
    let mut fields = std::iter::from_fn(|| {
        let (tag, wire_type) = decode_key(&mut rest).ok()?;
        skip_field(wire_type, tag, &mut rest, DecodeContext::default()).ok()
    });
    fields.nth(OBJECTS_MAX + OTHER_FIELDS_MAX).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn empty_objects_are_counted_without_being_decoded() {
        let body = |objects| [vec![0; PREFIX_BYTES], [0x1a, 0].repeat(objects)].concat();
        assert!(!has_too_many_fields(&body(OBJECTS_MAX)));
        assert!(has_too_many_fields(&body(2 * OBJECTS_MAX)));
    }
}
