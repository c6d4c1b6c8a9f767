//! Owners and capacity at a real router.
