//! Calls that talk while something else is done to their POP.

use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use chaos::lab::SIP_PORT;
use nix::sys::socket::{setsockopt, sockopt};
use tokio::net::UdpSocket;

use crate::bench::percentile;
use crate::bench::sip::Carriers;
use crate::scene::FRA;

const PTIME: Duration = Duration::from_millis(20);
/// A packet that takes longer is lost.
const TIMEOUT: Duration = Duration::from_secs(1);

/// All callers and callees share one socket.
pub(super) struct Talk {
    socket: UdpSocket,
    /// The POP takes the RTP of each leg here.
    pub(super) legs: Vec<SocketAddr>,
    rounds: u16,
}

pub(super) struct AudioFigures {
    pub(super) loss_percent: f64,
    pub(super) delay_p99_ms: f64,
}

impl Talk {
    pub(super) async fn set_up(carrier: IpAddr, pop: SocketAddr, calls: usize) -> Result<Self> {
        let socket = UdpSocket::bind((carrier, 41_000)).await?;
        setsockopt(&socket, sockopt::RcvBufForce, &(8 << 20)).context("this needs root")?;
        let carriers =
            Carriers::new((carrier, 6060).into(), (carrier, SIP_PORT).into(), pop).await?;
        let own = socket.local_addr()?;
        let mut legs = Vec::new();
        for number in 0..calls {
            let call = carriers.call(number, FRA, own, own).await?;
            legs.extend([call.media, call.far.context("the callee got no offer")?]);
        }
        Ok(Self { socket, legs, rounds: 0 })
    }

    /// Each packet carries the time at which it was sent.
    pub(super) async fn listen(&mut self, length: Duration) -> Result<AudioFigures> {
        let began = Instant::now();
        let mut sent = 0_u32;
        let mut delays = Vec::new();
        let mut ticks = tokio::time::interval(PTIME / u32::try_from(self.legs.len())?);
        let mut legs = (1_u32..).zip(&self.legs).cycle();
        let mut buffer = [0; 1_500];
        while began.elapsed() < length + TIMEOUT {
            tokio::select! {
                _ = ticks.tick() => {
                    let Some((ssrc, leg)) = legs.next().filter(|_| began.elapsed() < length) else { continue };
                    self.rounds += u16::from(ssrc == 1);
                    let mut packet = vec![0x80, 0];
                    packet.extend(self.rounds.to_be_bytes());
                    packet.extend((u32::from(self.rounds) * 160).to_be_bytes());
                    packet.extend(ssrc.to_be_bytes());
                    packet.resize(164, 0xff);
                    packet.extend(began.elapsed().as_secs_f64().to_be_bytes());
                    self.socket.send_to(&packet, leg).await?;
                    sent += 1;
                }
                size = self.socket.recv(&mut buffer) => {
                    if let Some(Ok(time)) = buffer.get(164..size?).map(<[u8; 8]>::try_from) {
                        delays.push(began.elapsed().as_secs_f64() - f64::from_be_bytes(time));
                    }
                }
            }
        }
        delays.retain(|delay| (0.0..TIMEOUT.as_secs_f64()).contains(delay));
        delays.sort_by(f64::total_cmp);
        Ok(AudioFigures {
            loss_percent: 100.0 - 100.0 * delays.len() as f64 / f64::from(sent),
            delay_p99_ms: percentile(&delays, 0.99) * 1e3,
        })
    }
}
