//! The metrics of contact centres. Their series end with the router, which the recorder's would not.

use std::collections::BTreeMap;

use app_core::router::RouterStatus;

use super::exposition::Exposition;
use crate::telemetry as t;

/// `unrouted` counts the tickets without a router, by tenant.
pub fn render_queues(routers: &[RouterStatus], unrouted: &BTreeMap<String, usize>) -> String {
    let mut out = Exposition::default();
    let queues = || {
        routers.iter().flat_map(|router| router.queues.iter().map(|queue| (&router.tenant, queue)))
    };
    out.begin(t::CENTRE_WAITING);
    for (tenant, queue) in queues() {
        out.sample(format_args!("tenant={tenant:?},queue={:?}", queue.name), &queue.waiting);
    }
    out.begin(t::CENTRE_OLDEST_WAIT);
    for (tenant, queue) in queues() {
        out.sample(format_args!("tenant={tenant:?},queue={:?}", queue.name), &queue.oldest_s);
    }
    out.begin(t::CENTRE_AGENTS);
    for RouterStatus { tenant, agent_counts, .. } in routers {
        for (status, count) in agent_counts {
            out.sample(format_args!("tenant={tenant:?},status={status:?}"), count);
        }
    }
    out.begin(t::CENTRE_OFFERS);
    for RouterStatus { tenant, offers, .. } in routers {
        for (result, count) in offers {
            out.sample(format_args!("tenant={tenant:?},result={result:?}"), count);
        }
    }
    out.begin(t::CENTRE_ROUTER_REFUSALS);
    for RouterStatus { tenant, refused, .. } in routers {
        for (reason, count) in refused {
            out.sample(format_args!("tenant={tenant:?},reason={reason:?}"), count);
        }
    }
    out.begin(t::CENTRE_UNROUTED);
    for (tenant, count) in unrouted {
        out.sample(format_args!("tenant={tenant:?}"), count);
    }
    out.text
}
