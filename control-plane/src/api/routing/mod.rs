//! `Routing`: trunks and routes.

mod explain;
mod options;
mod partners;
pub(super) mod review;
mod test_call;
mod test_pops;
mod tls;

use control_core::replica::Replica;
use control_core::secrets;
use control_core::state::{StateCopy, hide_passwords, keep_passwords};
use prost::Message as _;
use proto::control::review_request::Subject;
use proto::control::routing_server::Routing;
use proto::control::{
    DeletePricesRequest, DeleteRouteRequest, DeleteTrunkRequest, ExplainRouteRequest,
    ExplainRouteResponse, ListPricesRequest, ListPricesResponse, ListRequest, ListRoutesResponse,
    ListTrunksResponse, PriceListKey, PutPricesRequest, PutRouteRequest, PutTrunkRequest,
    ReviewRequest, ReviewResponse, Route, TestTrunkRequest, TestTrunkResponse, Transport, Trunk,
    UpdateTrunkRequest, WriteResponse,
};
use proto::raft::{UpdateTrunk, command};
use tonic::Request;

use super::read::{Freshness, Reads, given, page};
use super::{Answer, Api, Failure, answer, authorise};
use crate::access::Gate;

const PAGE_MAX: u32 = 10_000;
/// Trunks have profiles from this feature level on.
const PROFILES_LEVEL: u32 = 7;

#[tonic::async_trait]
impl Routing for Api {
    async fn put_trunk(&self, request: Request<PutTrunkRequest>) -> Answer<WriteResponse> {
        answer("Routing.PutTrunk", async {
            let reveals = may_reveal(request.extensions());
            let (caller, request) = authorise(request)?;
            let kind = self.trunk_command(request.trunk, None, reveals).await?;
            self.write(&caller, request.options, kind).await
        })
        .await
    }

    async fn update_trunk(&self, request: Request<UpdateTrunkRequest>) -> Answer<WriteResponse> {
        answer("Routing.UpdateTrunk", async {
            let reveals = may_reveal(request.extensions());
            let (caller, request) = authorise(request)?;
            let kind = self.trunk_command(request.trunk, request.previous, reveals).await?;
            self.write(&caller, request.options, kind).await
        })
        .await
    }

    async fn delete_trunk(&self, request: Request<DeleteTrunkRequest>) -> Answer<WriteResponse> {
        answer("Routing.DeleteTrunk", async {
            let (caller, request) = authorise(request)?;
            let kind = command::Kind::DeleteTrunk(request.trunk_id);
            self.write(&caller, request.options, kind).await
        })
        .await
    }

    async fn list_trunks(&self, request: Request<ListRequest>) -> Answer<ListTrunksResponse> {
        answer("Routing.ListTrunks", async {
            let revealed = may_reveal(request.extensions());
            let (caller, request) = authorise(request)?;
            let freshness = request.freshness()?;
            let requested = Page::of(request)?;
            let inspect = move |state: StateCopy| {
                let (trunks, token) = requested
                    .cut(state.trunks(given(&requested.after)), |trunk: &Trunk| &trunk.trunk_id);
                (state.failover_proofs(&trunks), trunks, token)
            };
            let ((failover_proofs, mut trunks, next_page_token), header) =
                self.scan(freshness, inspect).await?;
            let failover_tests =
                failover_proofs.iter().filter_map(test_call::deciding_test).collect();
            if !revealed {
                trunks.iter_mut().for_each(hide_passwords);
                trunks.iter_mut().for_each(secrets::hide_values);
            } else if trunks.iter().any(secrets::has_secrets) {
                self.0.reads.note(&caller, "trunks/passwords");
            }
            Ok(ListTrunksResponse {
                header: Some(header),
                trunks,
                next_page_token,
                failover_tests,
                failover_proofs,
            })
        })
        .await
    }

    async fn put_route(&self, request: Request<PutRouteRequest>) -> Answer<WriteResponse> {
        answer("Routing.PutRoute", async {
            let (caller, request) = authorise(request)?;
            let route = request.route.ok_or_else(|| Failure::missing("route"))?;
            review::check_route(&route)?;
            self.write(&caller, request.options, command::Kind::PutRoute(route)).await
        })
        .await
    }

    async fn delete_route(&self, request: Request<DeleteRouteRequest>) -> Answer<WriteResponse> {
        answer("Routing.DeleteRoute", async {
            let (caller, request) = authorise(request)?;
            let kind = command::Kind::DeleteRoute(request.route_id);
            self.write(&caller, request.options, kind).await
        })
        .await
    }

    async fn list_routes(&self, request: Request<ListRequest>) -> Answer<ListRoutesResponse> {
        answer("Routing.ListRoutes", async {
            let (_, request) = authorise(request)?;
            let freshness = request.freshness()?;
            let requested = Page::of(request)?;
            let inspect = move |state: StateCopy| {
                requested
                    .cut(state.routes(given(&requested.after)), |route: &Route| &route.route_id)
            };
            let ((routes, next_page_token), header) = self.scan(freshness, inspect).await?;
            Ok(ListRoutesResponse { header: Some(header), routes, next_page_token })
        })
        .await
    }

    async fn put_prices(&self, request: Request<PutPricesRequest>) -> Answer<WriteResponse> {
        answer("Routing.PutPrices", async {
            let (caller, request) = authorise(request)?;
            let list = request.list.ok_or_else(|| Failure::missing("list"))?;
            self.write(&caller, request.options, command::Kind::PutPrices(list)).await
        })
        .await
    }

    async fn delete_prices(&self, request: Request<DeletePricesRequest>) -> Answer<WriteResponse> {
        answer("Routing.DeletePrices", async {
            let (caller, DeletePricesRequest { options, trunk_id, number }) = authorise(request)?;
            let kind = command::Kind::DeletePrices(PriceListKey { trunk_id, number });
            self.write(&caller, options, kind).await
        })
        .await
    }

    async fn list_prices(&self, request: Request<ListPricesRequest>) -> Answer<ListPricesResponse> {
        answer("Routing.ListPrices", async {
            let (_, ListPricesRequest { trunk_id, read }) = authorise(request)?;
            let freshness = Freshness::of(0, read.as_ref())?;
            let inspect = move |replica: &Replica| match trunk_id.as_str() {
                "" => replica.state().price_lists(),
                id => replica.state().price_lists_of(id),
            };
            let (lists, header) = self.0.cluster.read(freshness, inspect).await?;
            Ok(ListPricesResponse { header: Some(header), lists })
        })
        .await
    }

    async fn explain_route(
        &self,
        request: Request<ExplainRouteRequest>,
    ) -> Answer<ExplainRouteResponse> {
        answer("Routing.ExplainRoute", async {
            let (_, request) = authorise(request)?;
            self.ask_for_route(request).await
        })
        .await
    }

    async fn review(&self, request: Request<ReviewRequest>) -> Answer<ReviewResponse> {
        answer("Routing.Review", async {
            let (_, request) = authorise(request)?;
            let subject = request
                .subject
                .ok_or_else(|| Failure::invalid_field("trunk", "or route is missing"))?;
            let inspect = move |replica: &Replica| match &subject {
                Subject::Trunk(trunk) => review::of_trunk(trunk, replica.state()),
                Subject::Route(route) => review::of_route(route, replica.state()),
            };
            let (warnings, _) = self.0.cluster.read(Freshness::Linearizable, inspect).await?;
            Ok(ReviewResponse { warnings })
        })
        .await
    }

    async fn test_trunk(&self, request: Request<TestTrunkRequest>) -> Answer<TestTrunkResponse> {
        answer("Routing.TestTrunk", async {
            let (caller, request) = authorise(request)?;
            self.test_call(caller.principal(), request).await
        })
        .await
    }
}

impl Api {
    /// Returns the command that writes a trunk, in place of `previous` if that is given.
    async fn trunk_command(
        &self,
        trunk: Option<Trunk>,
        mut previous: Option<Trunk>,
        may_reveal: bool,
    ) -> Result<command::Kind, Failure> {
        let mut trunk = trunk.ok_or_else(|| Failure::missing("trunk"))?;
        control_core::config::normalise_host(&mut trunk.host);
        // Pairs change too rarely to give each write a further round to the other nodes.
        let freshness = if trunk.names_site() { Freshness::Linearizable } else { Freshness::Local };
        let edited = previous.clone();
        let inspect = move |replica: &Replica| {
            review::expand_pops(&mut trunk, edited.as_ref(), replica.state()).map(|()| trunk)
        };
        trunk = self.0.cluster.read(freshness, inspect).await?.0?;
        let mut auths = trunk.outbound_auth.iter().chain(&trunk.inbound_auth);
        let lacks_password = previous.is_none() && auths.any(|auth| auth.password.is_empty());
        let mut stored = Trunk::default();
        if !may_reveal || lacks_password || secrets::has_hidden_values(&trunk) {
            // Every secret that the write keeps comes from the one read that is checked.
            let id = trunk.trunk_id.clone();
            let inspect = move |replica: &Replica| replica.state().trunk(&id).unwrap_or_default();
            stored = self.0.cluster.read(Freshness::Linearizable, inspect).await?.0;
            previous.iter_mut().for_each(|previous| secrets::keep_values(previous, &stored));
            // An update takes effect only if `previous` is what is stored then. Values come from it
            // too, or a write in between could make true a `previous` that leaves them out.
            let old = previous.as_ref().unwrap_or(&stored);
            if !may_reveal {
                check_not_redirected(&trunk, old)?;
            }
            secrets::keep_values(&mut trunk, old);
            secrets::check_no_hidden_values(&trunk).map_err(Failure::invalid)?;
        }
        review::check_trunk(&trunk)?;
        // Without a profile, the trunk would get the header values that are stored when the write is applied.
        if !may_reveal && previous.is_none() && trunk.profile.is_none() {
            if stored.transport() == Transport::Tls && trunk.transport != stored.transport {
                // The log refuses to end TLS without a profile, which one filled in here would hide.
                previous = Some(stored.clone());
            } else {
                trunk.profile = Some(stored.profile.clone().unwrap_or_default());
            }
        }
        if let Some(mut previous) = previous {
            hide_passwords(&mut previous);
            let update = UpdateTrunk { trunk: Some(trunk), previous: previous.encode_to_vec() };
            return Ok(command::Kind::UpdateTrunk(update));
        }
        // In the middle of an upgrade there is no profile to remove, and the write must not wait.
        if trunk.profile == Some(<_>::default()) {
            let (level, _) =
                self.0.cluster.read(Freshness::Linearizable, Replica::feature_level).await?;
            trunk.profile.take_if(|_| level < PROFILES_LEVEL);
        }
        // The log holds the whole trunk, which nodes of every version apply alike.
        keep_passwords(&mut trunk, stored).map_err(Failure::invalid)?;
        Ok(command::Kind::PutTrunk(trunk))
    }
}

fn may_reveal(extensions: &tonic::Extensions) -> bool {
    let known = extensions.get::<Gate>().zip(super::caller(extensions).ok());
    known.is_some_and(|(gate, caller)| gate.check(&caller, "reveal", "trunks").is_ok())
}

/// Who may not read a secret may not have it sent to himself either.
pub(super) fn check_not_redirected(new: &Trunk, old: &Trunk) -> Result<(), Failure> {
    let Some(field) = secrets::redirecting_field(new, old) else { return Ok(()) };
    Err(Failure::forbidden(format!(
        "{field} decides who gets the stored passwords and header values, which you may not \
         reveal: include them in this change"
    )))
}

struct Page {
    after: String,
    limit: usize,
}

impl Page {
    /// A request without a size gets everything, because clients that know no pages ask that way.
    fn of(request: ListRequest) -> Result<Self, Failure> {
        let limit = match request.page_size {
            0 => usize::MAX,
            requested => page(requested, requested, PAGE_MAX)?,
        };
        Ok(Self { after: request.page_token, limit })
    }

    /// Returns the entries of the page and where the next one begins, which is empty after the last page.
    fn cut<T>(
        &self,
        mut rest: impl Iterator<Item = T>,
        id: impl Fn(&T) -> &String,
    ) -> (Vec<T>, String) {
        let entries: Vec<T> = rest.by_ref().take(self.limit).collect();
        let more = rest.next().and(entries.last());
        let next = more.map(|last| id(last).clone()).unwrap_or_default();
        (entries, next)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn walk(count: usize, page_size: u32) -> Vec<Vec<String>> {
        let all: Vec<String> = (0..count).map(|n| format!("t{n:02}")).collect();
        let mut pages = Vec::new();
        let mut page_token = String::new();
        loop {
            let rest: Vec<_> = all.iter().filter(|id| **id > page_token).cloned().collect();
            let request = ListRequest { page_size, page_token, ..<_>::default() };
            let (entries, next) =
                Page::of(request).unwrap().cut(rest.into_iter(), |entry: &String| entry);
            pages.push(entries);
            if next.is_empty() {
                assert_eq!(pages.concat(), all, "all of them, once, in order");
                return pages;
            }
            page_token = next;
        }
    }

    #[test]
    fn pages_hold_everything_once() {
        assert_eq!(walk(0, 3).len(), 1);
        assert_eq!(walk(7, 3).len(), 3);
        assert_eq!(walk(6, 3).len(), 2, "no empty page at the end");
        assert_eq!(walk(7, 0).len(), 1, "all at once, as before there were pages");
        let request = ListRequest { page_size: PAGE_MAX + 1, ..<_>::default() };
        assert!(Page::of(request).err().unwrap().message.contains("page_size"));
    }
}
