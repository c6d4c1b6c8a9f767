//! A kind for unit tests, with a tenant and every type of reference.

use prost::Message;
use proto::control::Domain;

use super::{Collection, Object, Reference, Scope};
use crate::check::{Check, text};

pub(super) const COLLECTIONS: &[Collection] = &[Collection::of::<Widget>()];

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Widget {
    #[prost(string, tag = "1")]
    pub tenant: String,
    #[prost(string, tag = "2")]
    pub id: String,
    #[prost(string, tag = "3")]
    pub color: String,
    #[prost(string, optional, tag = "4")]
    pub trunk: Option<String>,
    #[prost(string, optional, tag = "5")]
    pub app: Option<String>,
    #[prost(string, optional, tag = "6")]
    pub domain: Option<String>,
}

impl Object for Widget {
    const COLLECTION: &'static str = "widgets";
    const NOUN: &'static str = "widget";
    const MESSAGE: &'static str = "Widget";
    const ABOUT: &'static str = "";
    const LEVEL: u32 = 11;
    const COUNT_MAX: usize = 3;
    const SCOPE: Scope = Scope::Tenant { count_max: 2 };

    fn id(&self) -> &str {
        &self.id
    }

    fn tenant(&self) -> &str {
        &self.tenant
    }

    fn check(&self) -> Check {
        text("color", &self.color, 8)
    }

    fn references(&self) -> Vec<Reference> {
        let trunk = self.trunk.clone().map(Reference::Trunk);
        let app = self.app.clone().map(Reference::App);
        let domain = self.domain.as_ref().map(|id| Reference::Object(Domain::key("", id)));
        [trunk, app, domain].into_iter().flatten().collect()
    }
}
