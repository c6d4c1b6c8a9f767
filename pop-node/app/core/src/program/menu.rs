//! Runs a menu in place of a web server, and asks its `lookup` URL without making the caller wait.

use prost::Message as _;
use proto::control::Menu;
use quick_xml::escape::partial_escape;

use super::Program;
use crate::document::Hook;
use crate::job::{Fault, Job, Reason, Report, Request};
use crate::menu::lookup::Lookup;
use crate::menu::{Environment, render};

impl Program {
    pub(super) fn render_menu(&self, request: &Request) -> Result<String, Fault> {
        let lookup = Lookup::parse(&self.state.lookup, None).unwrap_or_default();
        let centre = self.context.centre.as_deref();
        let environment = Environment { unix_ms: self.unix_ms(), centre, lookup: &lookup };
        render(&self.state.menu, &request.url, &request.params, environment)
            .map_err(|why| Reason::BadDocument.because(why))
    }

    /// Asks the menu's `lookup` URL, unless this or an earlier node has had its answer.
    pub(super) fn start_lookup(&mut self) {
        let url = Menu::decode(self.state.menu.clone()).unwrap_or_default().lookup;
        if !url.is_empty() && self.state.lookup.is_empty() {
            let request = self.write_request(&Hook { url, get: false }, "lookup", &[]);
            self.lookup_job = request.map(|request| self.outbox.start(Job::Fetch(request)));
        }
    }

    pub(super) fn finish_lookup(&mut self, report: Report) {
        let lookup = match report {
            Report::Cookies(cookies) => return self.keep_cookies(cookies),
            // This stands for 204.
            Report::Document { xml, .. } if xml == "<Response/>" => Ok(Lookup::default()),
            Report::Document { xml, .. } => self.read_lookup(&xml),
            Report::Failed(fault) => {
                Err(fault.reason.because(format_args!("lookup: {}", fault.detail)))
            }
            _ => self.read_lookup(""),
        };
        self.lookup_job = None;
        self.state.lookup = lookup.map_err(|fault| self.note(fault)).unwrap_or_default().to_json();
        self.unsaved = true;
    }

    fn read_lookup(&self, json: &str) -> Result<Lookup, Fault> {
        let lookup = Lookup::parse(json, self.context.centre.as_deref())?;
        // The state will have it three times: as it is, in the Enqueue's document, and in the ticket.
        self.state.check_size(3 * partial_escape(lookup.to_json()).len()).map_err(|_| {
            Reason::TooLarge
                .because("lookup: the answer does not fit beside the menu: shorten data")
        })?;
        Ok(lookup)
    }
}
