//! Messages that one endpoint prepares and another sends, should the first fail during an INVITE.
//!
//! A peer matches them by the Via of the INVITE (RFC 3261 §17.1.3, §17.2.3), not by their source.

use proto::time::Instant;

use super::{Client, ClientTx, Endpoint, Server, ServerTx};
use crate::sip::flow::Flow;
use crate::sip::message::{Method, Request};

impl Endpoint {
    /// Returns the CANCEL of an INVITE of ours, and where it would go.
    pub fn prepare_cancel(&self, tx: ClientTx) -> Option<(Request, Flow)> {
        let Client::Invite(invite) = &self.clients.get(&tx)?.machine else { return None };
        Some((invite.cancel_request(), invite.flow()))
    }

    /// Sends a CANCEL that another endpoint has prepared. Unlike that of [`Self::cancel`], its outcome is
    /// reported. Returns `None` if it is no CANCEL, is under way already, or finds no room.
    pub fn send_prepared_cancel(
        &mut self,
        cancel: Request,
        flow: Flow,
        now: Instant,
    ) -> Option<ClientTx> {
        let key = (cancel.headers.via()?.branch()?.into(), Method::Cancel);
        if cancel.method != Method::Cancel
            || self.client_keys.contains_key(&key)
            || self.transactions() >= self.max_transactions
        {
            return None;
        }
        let tx = self.start_client(cancel, key, flow, now);
        self.clients.get_mut(&tx)?.hidden = false;
        Some(tx)
    }

    /// Returns where the responses to an INVITE go without the connection that it came on (§18.2.2).
    pub fn reply_flow(&self, tx: ServerTx) -> Option<Flow> {
        let Server::Invite(invite) = &self.servers.get(&tx)?.machine else { return None };
        Some(invite.fallback_flow())
    }
}
