//! `desk` with real nodes, browsers, databases and an ERP.

mod callbacks;
mod campaigns;
mod channels;
mod chat;
mod diagnosis;
mod dialling;
mod domains;
mod flows;
mod imports;
mod inbox;
mod mail;
mod operation;
pub(crate) mod page;
mod parties;
mod phone;
mod reports;
mod screening;
mod setup;
mod speech;
pub(crate) mod test_call;
mod workforce;
mod workspace;
