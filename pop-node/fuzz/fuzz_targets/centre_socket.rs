//! Each line as a message on the sockets of an agent and of a service, and as the first of a new socket.
#![no_main]

use std::sync::Arc;

use app_core::centre::ToRouter;
use app_core::router::{LinkId, Router};
use pop_core::token::{Claims, Role};
use proto::control::{Centre, Queue};
use proto::time::{Duration, Instant};

libfuzzer_sys::fuzz_target!(|text: &str| {
    let centre = Centre { queues: [("q".into(), Queue::default())].into(), ..Centre::default() };
    let mut now = Instant::ZERO;
    let mut router = Router::new(Arc::new(centre), 1, 1_000_000, now);
    for (line, new_socket) in [r#"{"type":"hello"}"#].into_iter().chain(text.lines()).zip(2..) {
        for (socket, role) in [(0, Role::Agent), (1, Role::Service), (new_socket, Role::Agent)] {
            let claims = Claims {
                sub: format!("u{socket}"),
                exp: 1_100,
                role: Some(role),
                capacity: [("chat".into(), 2)].into(),
                ..Claims::default()
            };
            let message =
                ToRouter::Socket { socket, text: line.into(), claims: Some(claims.into()) };
            router.handle_message(LinkId(1), message, now);
        }
        now += Duration::from_secs(4);
        while router.poll_timeout() <= now {
            router.handle_timeout(now);
        }
        while router.poll_output().is_some() {}
    }
    router.status(now);
});
