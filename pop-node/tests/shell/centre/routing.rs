//! Sockets and tickets on their way through real links to a real router.

use super::*;

fn chat(ticket: &str) -> Value {
    json!({ "type": "put", "ticket": ticket, "queue": "support", "channel": "chat" })
}

impl Mesh {
    async fn log_in_service(&self, node: usize) -> Client {
        self.log_in(node, json!({ "sub": "crm", "role": "service" })).await
    }

    /// Has a service at one node submit a chat, and returns the agent at another, who is offered it.
    async fn offer_chat(&self, service_node: usize, agent_node: usize) -> [Client; 2] {
        let mut service = self.log_in_service(service_node).await;
        service.send(chat("chat-1")).await;
        let mut agent = self.log_in(agent_node, json!({})).await;
        agent.send(json!({ "type": "status", "status": "available" })).await;
        let state = agent.find(|message| message["items"][0]["state"] == "offered").await;
        assert_eq!(state["items"][0]["ticket"], "chat-1");
        [service, agent]
    }

    async fn start_linked(network: u8) -> Self {
        let mesh = Self::start(network, 2, "");
        mesh.await_page(0, "/status", r#""links":["n1"]"#).await;
        mesh.await_page(1, "/status", r#""links":["n0"]"#).await;
        mesh
    }
}

#[tokio::test]
async fn an_agent_at_another_node_gets_offers_again_after_the_router_is_killed_or_silent() {
    for (network, signal) in [(11, "-KILL"), (12, "-STOP")] {
        let mesh = Mesh::start_linked(network).await;
        let [_service, mut agent] = mesh.offer_chat(0, 1).await;
        let available = "pop_centre_agents{tenant=\"acme\",status=\"available\"} 1\n";
        mesh.await_page(0, "/metrics", available).await;

        let lost_at = Instant::now();
        let pid = mesh.children[0].id().to_string();
        assert!(Command::new("kill").args([signal, &pid]).status().unwrap().success());
        assert_eq!(agent.expect("close").await["code"], 1012);
        let _clients = mesh.offer_chat(1, 1).await;
        println!("{signal}: offered again after {:?}", lost_at.elapsed());
        mesh.await_page(1, "/metrics", available).await;
    }
}

#[tokio::test]
async fn thousands_of_tickets_and_their_answers_pass_between_two_nodes() {
    let mesh = Mesh::start_linked(13).await;
    let mut service = mesh.log_in_service(1).await;
    for number in 0..5_000 {
        let put = chat(&format!("chat-{number}")).to_string();
        service.0.feed(Message::text(put)).await.unwrap();
    }
    service.0.flush().await.unwrap();
    service.find(|message| message["ticket"] == "chat-4999").await;
    let waiting = "pop_centre_waiting_tickets{tenant=\"acme\",queue=\"support\"} 5000\n";
    mesh.await_page(0, "/metrics", waiting).await;
}

#[tokio::test]
async fn a_routers_events_reach_the_outbox() {
    let outbox = "[[outbox]]\nname = 'tickets'\nurl = 'nats://127.37.14.1:4222'\n\
        events = ['ticket.queued', 'ticket.ended', 'ticket.wrapped', 'agent.interval']";
    let mesh = Mesh::start(14, 1, outbox);
    let _clients = mesh.offer_chat(0, 0).await;
    let deadline = Instant::now() + WAIT_TIMEOUT;
    let is_queued = |file: std::io::Result<std::fs::DirEntry>| {
        let text = std::fs::read_to_string(file.unwrap().path()).unwrap_or_default();
        text.contains(r#""type":"ticket.queued""#) && text.contains("chat-1")
    };
    while !mesh.authority.path("data-n0/outbox/tickets").read_dir().unwrap().any(is_queued) {
        assert!(Instant::now() < deadline, "no event");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}
