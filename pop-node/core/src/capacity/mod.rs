//! Capacity planning: whether a mesh survives a loss, and how large a new one has to be.
//!
//! Both are arithmetic on sums. `tests/tests/sim.rs` compares them with the simulation of the real POPs.

mod forecast;
mod plan;

pub use forecast::{Forecast, LegGroup, PopLoad, Standby, Survivor, forecast};
pub use plan::{Demand, MEDIA_THREADS_MAX, Plan, PlanError, UnitCosts, plan};
