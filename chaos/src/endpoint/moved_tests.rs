//! A call whose other end moves: another host continues the dialog, from another address.

use std::net::UdpSocket;

use super::tests::{agent, reports};
use super::*;
use crate::testing::TIMEOUT;
use crate::udp::receive;

/// A scripted SIP peer with a media socket.
struct ManualPeer {
    phone: SocketAddr,
    sip: UdpSocket,
    rtp: UdpSocket,
}

impl ManualPeer {
    fn new(ip: &str, phone: &Agent) -> Self {
        let bind = || {
            let socket = UdpSocket::bind((ip, 0)).unwrap();
            socket.set_read_timeout(Some(TIMEOUT)).unwrap();
            socket
        };
        Self { phone: phone.address(), sip: bind(), rtp: bind() }
    }

    fn sdp(&self) -> String {
        let at = self.rtp.local_addr().unwrap();
        format!(
            "v=0\r\no=x 1 1 IN IP4 {ip}\r\ns=-\r\nc=IN IP4 {ip}\r\nt=0 0\r\n\
             m=audio {} RTP/AVP 0\r\n",
            at.port(),
            ip = at.ip()
        )
    }

    /// Sends a request of the dialog; `to_tag` is empty before there is one.
    fn send(&self, method: &str, cseq: u32, to_tag: &str, branch: &str) {
        let at = self.sip.local_addr().unwrap();
        let phone = self.phone;
        let body = if method == "INVITE" { self.sdp() } else { String::new() };
        let text = format!(
            "{method} sip:+15@{phone} SIP/2.0\r\nVia: SIP/2.0/UDP {at};branch=z9hG4bK{branch}\r\n\
             From: <sip:+14@127.0.217.2>;tag=ours\r\nTo: <sip:+15@{phone}>{to_tag}\r\n\
             Call-ID: moving\r\nCSeq: {cseq} {method}\r\nContact: <sip:+14@{at}>\r\n\
             Max-Forwards: 70\r\nContent-Type: application/sdp\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        );
        self.sip.send_to(text.as_bytes(), phone).unwrap();
    }

    /// The next message that begins so.
    fn receive_message(&self, begin: &str) -> String {
        let mut buffer = [0; 4_096];
        loop {
            let (length, _) = receive(&self.sip, &mut buffer).expect(begin);
            let text = String::from_utf8_lossy(&buffer[..length]).into_owned();
            if text.starts_with(begin) {
                return text;
            }
        }
    }

    /// Sets a call up; the To tag of the phone.
    fn call(&self) -> String {
        self.send("INVITE", 1, "", "first");
        let answer = self.receive_message("SIP/2.0 200");
        let to = answer.lines().find(|line| line.starts_with("To:")).unwrap();
        let tag = format!(";tag={}", to.split("tag=").nth(1).unwrap());
        self.send("ACK", 1, &tag, "ack");
        self.hears();
        tag
    }

    fn hears(&self) {
        receive(&self.rtp, &mut [0; 512]).expect("media");
    }

    /// Discards the media that has arrived, and returns whether there was any.
    fn discard_media(&self) -> bool {
        self.rtp.set_nonblocking(true).unwrap();
        let packets = std::iter::from_fn(|| receive(&self.rtp, &mut [0; 512]).ok()).count();
        self.rtp.set_nonblocking(false).unwrap();
        packets > 0
    }

    /// Checks that the next 15 packets come here, and none to `other`.
    fn hears_instead_of(&self, other: &Self) {
        self.discard_media();
        other.discard_media();
        (0..15).for_each(|_| self.hears());
        assert!(!other.discard_media(), "media goes to both");
    }
}

#[test]
fn a_call_that_moves_goes_on_where_it_says() {
    let phone = agent("127.0.218.2", |config| config.packet_log = true);
    let [first, second] = ["127.0.217.2", "127.0.219.2"].map(|ip| ManualPeer::new(ip, &phone));
    let tag = first.call();
    // An old CSeq moves nothing (RFC 3261 §12.2.2).
    second.send("INVITE", 1, &tag, "old");
    second.receive_message("SIP/2.0 500");
    first.hears_instead_of(&second);
    second.send("INVITE", 2, &tag, "move");
    let answer = second.receive_message("SIP/2.0 200");
    assert!(answer.contains("m=audio"), "{answer}");
    second.send("ACK", 2, &tag, "ack2");
    second.hears_instead_of(&first);
    phone.hang_up_all();
    let bye = second.receive_message("BYE");
    let head: Vec<&str> = bye.lines().filter(|line| !line.starts_with("Content")).collect();
    let answer = head.join("\r\n").replacen(head[0], "SIP/2.0 200 OK", 1);
    second.sip.send_to(format!("{answer}\r\n\r\n").as_bytes(), phone.address()).unwrap();
    let report = &reports(&phone, 1)[0];
    assert_eq!((&report.end, report.bye), (&End::Completed, Some(Bye::Sent(Some(200)))));
    let answers: Vec<u16> = report.moves.iter().map(|m| m.answer).collect();
    assert_eq!(answers, [500, 200]);
    assert_eq!(report.moves[1].from, second.sip.local_addr().unwrap());
    assert_eq!(report.moves[1].media, Some(second.rtp.local_addr().unwrap()));
}

#[test]
fn a_phone_may_refuse_to_move_and_a_refused_bye_is_no_good_end() {
    let phone = agent("127.0.218.3", |config| config.reinvite = Reinvite::RefuseOnce(491));
    let [first, second] = ["127.0.217.3", "127.0.219.3"].map(|ip| ManualPeer::new(ip, &phone));
    let tag = first.call();
    second.send("INVITE", 2, &tag, "move");
    second.receive_message("SIP/2.0 491");
    first.hears_instead_of(&second);
    second.send("INVITE", 3, &tag, "again");
    second.receive_message("SIP/2.0 200");
    second.hears();
    phone.hang_up_all();
    let bye = second.receive_message("BYE");
    let head: Vec<&str> = bye.lines().filter(|line| !line.starts_with("Content")).collect();
    let answer = head.join("\r\n").replacen(head[0], "SIP/2.0 481 Gone", 1);
    second.sip.send_to(format!("{answer}\r\n\r\n").as_bytes(), phone.address()).unwrap();
    let report = &reports(&phone, 1)[0];
    assert_eq!(report.bye, Some(Bye::Sent(Some(481))));
    assert!(matches!(report.end, End::Failed(_)), "{:?}", report.end);
}
