//! Opening hours with holidays, by the Gregorian and the Hijri calendar.

use proto::hours::Hours;

#[derive(Debug, Clone)]
pub struct Calendar {
    hours: Option<Hours>,
}

impl Calendar {
    pub fn new(calendar: &proto::control::Calendar) -> Result<Self, String> {
        let hours = (!calendar.hours.is_empty())
            .then(|| Hours::parse(&calendar.hours, &calendar.time_zone));
        Ok(Self { hours: hours.transpose()? })
    }

    /// The result changes only at whole minutes.
    pub fn is_open(&self, unix_ms: u64) -> bool {
        self.hours.as_ref().is_none_or(|hours| hours.contain(unix_ms))
    }
}
