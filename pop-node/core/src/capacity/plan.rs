//! The size of a mesh of equal POPs in equal sites and regions that survives the loss of one region.

use proto::profile::failover::REINVITE_SHARE;
use proto::time::Duration;
use serde::Serialize;

/// The share of its cores that a POP may use after the loss.
const UTILIZATION_MAX: f64 = 0.7;
/// 20 ms packets.
const PACKETS_PER_LEG: f64 = 50.0;
/// G.711 with RTP, UDP and IPv4 headers. Between POPs it is slightly less.
const BITS_PER_LEG: f64 = 80_000.0;
/// A POP has at most so many ports of its own for legs. With more legs it needs a shared port.
const PORTS_MAX: f64 = 64_000.0;
/// A POP requires ports for both legs of each of its `max_calls`.
const PORTS_PER_CALL: f64 = 4.0;
/// The limit of `[media] threads`.
pub const MEDIA_THREADS_MAX: u32 = 64;
/// The limit of `meshctl up --members`.
const POPS_PER_HOST_MAX: u32 = 8;

#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Demand {
    /// Concurrent calls at the peak.
    pub calls: u32,
    /// The mean length of a call.
    pub hold: Duration,
    pub regions: u32,
    /// `None`: as few as can carry the load.
    pub pops: Option<u32>,
    /// `None`: one in each region.
    pub sites: Option<u32>,
    /// The cores of one host, to which the members of a site are fitted.
    pub host_cores: u32,
    /// Shares of the calls, from 0 to 1.
    pub transcoded: f64,
    pub across_pops: f64,
    /// The time in which all re-INVITEs after the loss are to be sent.
    pub recovery: Duration,
}

/// What work costs a POP, from `tests/bench`.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, serde::Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct UnitCosts {
    /// CPU of the signaling thread for one leg, from INVITE to BYE with its standbys.
    pub setup_us_per_leg: f64,
    /// The same for taking a leg over.
    pub takeover_us_per_leg: f64,
    pub relay_us_per_packet: f64,
    /// Of both POPs together.
    pub across_us_per_packet: f64,
    pub transcode_us_per_packet: f64,
    /// With its checkpoints at other POPs.
    pub kib_per_leg: f64,
    pub kib_per_transcoded_call: f64,
    pub mib_per_pop: f64,
}

impl Default for UnitCosts {
    fn default() -> Self {
        Self {
            setup_us_per_leg: 250.0,
            takeover_us_per_leg: 400.0,
            relay_us_per_packet: 8.0,
            across_us_per_packet: 20.0,
            transcode_us_per_packet: 75.0,
            kib_per_leg: 25.0,
            kib_per_transcoded_call: 150.0,
            mib_per_pop: 250.0,
        }
    }
}

impl UnitCosts {
    fn check(&self) -> Result<(), PlanError> {
        let costs = [
            ("setup_us_per_leg", self.setup_us_per_leg),
            ("takeover_us_per_leg", self.takeover_us_per_leg),
            ("relay_us_per_packet", self.relay_us_per_packet),
            ("across_us_per_packet", self.across_us_per_packet),
            ("transcode_us_per_packet", self.transcode_us_per_packet),
            ("kib_per_leg", self.kib_per_leg),
            ("kib_per_transcoded_call", self.kib_per_transcoded_call),
            ("mib_per_pop", self.mib_per_pop),
        ];
        let invalid = costs.into_iter().find(|(_, cost)| !(0.0..=1e6).contains(cost));
        invalid.map_or(Ok(()), |(key, cost)| Err(PlanError::Cost(key, cost)))
    }
}

/// Figures for one POP hold after the loss of a region.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
pub struct Plan {
    pub pops: u32,
    pub sites: u32,
    pub hosts_per_site: u32,
    /// The last host of a site may have fewer.
    pub pops_per_host: u32,
    pub calls_per_second: f64,
    /// A POP's calls before the loss. A call across two POPs counts at both.
    pub calls_per_pop: f64,
    pub max_calls: f64,
    pub legs_per_pop: f64,
    pub cores_per_pop: f64,
    pub memory_mib_per_pop: f64,
    /// `None`: it needs a shared port.
    pub media_ports_per_pop: Option<f64>,
    /// In each direction.
    pub carrier_mbit_per_pop: f64,
    pub overlay_mbit_per_pop: f64,
    /// The share of its signaling thread that new calls take.
    pub signaling_load: f64,
    pub legs_to_move: f64,
    /// The signaling threads cannot move them sooner, even though they refuse new calls for it.
    pub takeover_seconds_min: f64,
    /// What a region's carriers together must accept from the mesh, with new calls.
    pub carrier_invites_per_second: f64,
}

#[derive(Debug, Clone, PartialEq, thiserror::Error)]
pub enum PlanError {
    #[error("--regions is {0}: a mesh needs at least 3 to survive the loss of one")]
    Regions(u32),
    #[error("--pops is {pops}: write a multiple of the {sites} {of}")]
    Pops { pops: u32, sites: u32, of: &'static str },
    #[error("--sites is {sites}: write a multiple of the {regions} regions")]
    Sites { sites: u32, regions: u32 },
    #[error("--host-cores is {0}: a POP needs at least 2")]
    Cores(u32),
    #[error("{0} must be above 0")]
    Zero(&'static str),
    #[error("--costs has {0} = {1}: write 0 to 1000000")]
    Cost(&'static str, f64),
}

impl Demand {
    fn check(&self) -> Result<(), PlanError> {
        let &Self { calls, hold, regions, recovery, host_cores, .. } = self;
        let zeros = [
            ("--calls", calls == 0),
            ("--hold", hold.is_zero()),
            ("--recovery", recovery.is_zero()),
        ];
        let sites = self.sites.unwrap_or(regions);
        let of = if self.sites.is_some() { "sites" } else { "regions" };
        if let Some((flag, _)) = zeros.into_iter().find(|(_, is_zero)| *is_zero) {
            Err(PlanError::Zero(flag))
        } else if regions < 3 {
            Err(PlanError::Regions(regions))
        } else if sites == 0 || !sites.is_multiple_of(regions) {
            Err(PlanError::Sites { sites, regions })
        } else if let Some(pops) = self.pops.filter(|pops| *pops == 0 || pops % sites != 0) {
            Err(PlanError::Pops { pops, sites, of })
        } else if host_cores < 2 {
            Err(PlanError::Cores(host_cores))
        } else {
            Ok(())
        }
    }
}

pub fn plan(demand: &Demand, costs: &UnitCosts) -> Result<Plan, PlanError> {
    demand.check()?;
    costs.check()?;
    let &Demand { calls, hold, regions, pops, transcoded, across_pops, recovery, .. } = demand;
    let sites = demand.sites.unwrap_or(regions);
    let calls = f64::from(calls);
    let legs = 2.0 * calls;
    let calls_per_second = calls / hold.as_secs_f64();
    let legs_to_move = legs / f64::from(regions);
    let setup_cores = 2.0 * calls_per_second * costs.setup_us_per_leg / 1e6;
    let takeover_cpu = legs_to_move * costs.takeover_us_per_leg / 1e6;
    let relay_us =
        costs.across_us_per_packet * across_pops + costs.relay_us_per_packet * (1.0 - across_pops);
    let media_cores =
        legs * PACKETS_PER_LEG * (relay_us + costs.transcode_us_per_packet * transcoded) / 1e6;
    // Each POP has one signaling thread, and its media threads must fit into one host.
    let media_threads = f64::from(MEDIA_THREADS_MAX.min(demand.host_cores - 1));
    let needed =
        (setup_cores + takeover_cpu / recovery.as_secs_f64()).max(media_cores / media_threads);
    let per_site = (needed / UTILIZATION_MAX / f64::from(sites - sites / regions)).ceil().max(1.0);
    let pops = pops.unwrap_or((per_site as u32).saturating_mul(sites));
    let survivors = f64::from(pops - pops / regions);
    let cores_per_pop = (media_cores / survivors / UTILIZATION_MAX).ceil() + 1.0;
    let fitting = (demand.host_cores / cores_per_pop as u32).clamp(1, POPS_PER_HOST_MAX);
    let hosts_per_site = (pops / sites).div_ceil(fitting);
    let kib = legs * costs.kib_per_leg + calls * transcoded * costs.kib_per_transcoded_call;
    let legs_per_pop = legs / survivors;
    let max_calls = (calls * (1.0 + across_pops) / survivors).ceil();
    let ports = PORTS_PER_CALL * max_calls;
    let reinvites = legs_to_move / recovery.as_secs_f64();
    Ok(Plan {
        pops,
        sites,
        hosts_per_site,
        pops_per_host: (pops / sites).div_ceil(hosts_per_site),
        calls_per_second,
        calls_per_pop: calls * (1.0 + across_pops) / f64::from(pops),
        max_calls,
        legs_per_pop,
        cores_per_pop,
        memory_mib_per_pop: kib / 1_024.0 / survivors + costs.mib_per_pop,
        media_ports_per_pop: Some(ports).filter(|ports| *ports <= PORTS_MAX),
        carrier_mbit_per_pop: legs_per_pop * BITS_PER_LEG / 1e6,
        overlay_mbit_per_pop: legs_per_pop * across_pops * BITS_PER_LEG / 1e6,
        signaling_load: setup_cores / survivors,
        legs_to_move,
        takeover_seconds_min: takeover_cpu / survivors,
        carrier_invites_per_second: (reinvites / REINVITE_SHARE)
            .max(calls_per_second / f64::from(regions) / (1.0 - REINVITE_SHARE)),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const MILLION: Demand = Demand {
        calls: 1_000_000,
        hold: Duration::from_secs(200),
        regions: 3,
        pops: Some(15),
        sites: None,
        host_cores: 64,
        transcoded: 0.0,
        across_pops: 1.0,
        recovery: Duration::from_secs(20),
    };

    #[test]
    fn the_survivors_carry_all_calls_and_signaling_sets_the_number_of_pops() {
        let costs =
            UnitCosts { setup_us_per_leg: 500.0, takeover_us_per_leg: 300.0, ..<_>::default() };
        let fixed = plan(&MILLION, &costs).unwrap();
        assert_eq!(
            (fixed.calls_per_second, fixed.max_calls, fixed.media_ports_per_pop),
            (5e3, 2e5, None)
        );
        assert_eq!((fixed.carrier_mbit_per_pop, fixed.signaling_load), (16e3, 0.5));
        assert_eq!(fixed.takeover_seconds_min.round(), 20.0);
        assert_eq!(
            plan(
                &Demand { pops: None, transcoded: 0.0, ..MILLION },
                &UnitCosts { across_us_per_packet: 1.0, ..costs }
            )
            .unwrap()
            .pops,
            33
        );
        let small = plan(&Demand { calls: 100, pops: None, ..MILLION }, &costs).unwrap();
        assert_eq!(
            (small.pops, small.cores_per_pop, small.media_ports_per_pop),
            (3, 2.0, Some(400.0))
        );
    }

    #[test]
    fn the_members_of_a_site_fit_its_hosts() {
        let layout = |calls, host_cores| {
            let demand = Demand { calls, pops: None, sites: Some(15), host_cores, ..MILLION };
            let plan = plan(&demand, &UnitCosts::default()).unwrap();
            assert!(plan.cores_per_pop * f64::from(plan.pops_per_host) <= f64::from(host_cores));
            (plan.pops, plan.hosts_per_site, plan.pops_per_host)
        };
        assert_eq!(layout(1_000_000, 64), (75, 5, 1));
        assert_eq!(layout(1_000_000, 192), (75, 2, 3));
        assert_eq!(layout(1_000, 4), (15, 1, 1));
    }

    #[test]
    fn a_demand_that_no_mesh_meets_is_refused_by_its_flag() {
        for (demand, flag) in [
            (Demand { regions: 2, ..MILLION }, "--regions"),
            (Demand { pops: Some(14), ..MILLION }, "--pops"),
            (Demand { sites: Some(14), ..MILLION }, "--sites"),
            (Demand { sites: Some(6), ..MILLION }, "--pops"),
            (Demand { host_cores: 1, ..MILLION }, "--host-cores"),
            (Demand { hold: Duration::ZERO, ..MILLION }, "--hold"),
        ] {
            assert!(
                plan(&demand, &UnitCosts::default()).unwrap_err().to_string().starts_with(flag)
            );
        }
        for cost in [f64::NAN, f64::INFINITY, -1.0] {
            let error = plan(&MILLION, &UnitCosts { kib_per_leg: cost, ..<_>::default() });
            assert!(matches!(error, Err(PlanError::Cost("kib_per_leg", _))));
        }
    }
}
