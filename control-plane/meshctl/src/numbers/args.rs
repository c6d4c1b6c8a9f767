//! Arguments of `meshctl numbers`.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use encoding_rs::Encoding;
use proto::control::Tag;

use super::typed;
use crate::cli::Write;
use crate::text;
use crate::values::{
    Expected, Filter, Pages, Read, Shown, State, Type, duration_ms, moment_ms, tag,
};

/// Two of these are never used at once, so their size does not matter.
#[derive(Subcommand)]
pub(crate) enum Numbers {
    /// Add numbers to a pool, from the line, a list or a CSV
    Import(Import),
    /// Add a range of numbers at once: millions cost no more than one
    ImportBlock(ImportBlock),
    /// Put numbers into another pool; owners and calls are not affected
    Move(Move),
    /// List the ranges numbers came in
    Blocks {
        #[command(flatten)]
        filter: Filter,
        #[command(flatten)]
        pages: Pages,
        #[command(flatten)]
        read: Read,
    },
    /// Count the numbers of each pool by state
    Pools(Read),
    /// Give numbers to a tenant: named ones, any that fit, or a reservation
    Allocate(Box<Allocate>),
    /// Give a released number back to its last owner, before its quarantine ends
    Reclaim {
        /// Such as +4930123456
        #[arg(value_parser = typed::argument)]
        number: String,
        /// Its last owner
        #[arg(long)]
        tenant: String,
        /// Trunks its calls leave through, or app/NAME
        #[arg(long, value_delimiter = ',', value_name = "TRUNK[:PRIORITY[:WEIGHT]],…")]
        to: Vec<String>,
        #[command(flatten)]
        write: Write,
    },
    /// Hold free numbers for a tenant for a while
    Reserve(Reserve),
    /// What is held: list, show, extend, cancel
    #[command(subcommand)]
    Reservations(Reservations),
    /// Put a pending number to use, when its country's requirements are met
    Activate {
        /// Such as +4930123456
        #[arg(value_parser = typed::argument)]
        number: String,
        /// Its owner
        #[arg(long)]
        tenant: String,
        #[command(flatten)]
        shown: Shown,
        #[command(flatten)]
        expected: Expected,
        #[command(flatten)]
        write: Write,
    },
    /// Take a pending number back
    Reject(One),
    /// Take a number back; it rests in quarantine
    Release {
        /// Such as +4930123456
        #[arg(value_parser = typed::argument)]
        number: String,
        /// Its owner
        #[arg(long)]
        tenant: String,
        #[command(flatten)]
        expected: Expected,
        #[command(flatten)]
        write: Write,
    },
    /// Give a number to another tenant, without a rest
    Transfer {
        /// Such as +4930123456
        #[arg(value_parser = typed::argument)]
        number: String,
        /// Its owner
        #[arg(long, value_name = "TENANT")]
        from: String,
        /// The new one
        #[arg(long, value_name = "TENANT")]
        to: String,
        #[command(flatten)]
        shown: Shown,
        #[command(flatten)]
        expected: Expected,
        #[command(flatten)]
        write: Write,
    },
    /// Stop the calls of a number; it keeps its owner
    Suspend {
        /// Why: "unpaid", "abuse"
        #[arg(long)]
        reason: String,
        #[command(flatten)]
        one: One,
    },
    /// Let the calls of a suspended number go on
    Resume(One),
    /// Change the trunks and tags of a number
    Update {
        /// Such as +4930123456
        #[arg(value_parser = typed::argument)]
        number: String,
        /// Its owner
        #[arg(long)]
        tenant: String,
        /// Trunks its calls leave through, or app/NAME, instead of those it has
        #[arg(long, value_delimiter = ',', value_name = "TRUNK[:PRIORITY[:WEIGHT]],…")]
        to: Option<Vec<String>>,
        /// Tags, instead of those it has
        #[arg(long, value_delimiter = ',', value_name = "KEY=VALUE,…", value_parser = tag)]
        tag: Option<Vec<Tag>>,
        #[command(flatten)]
        expected: Expected,
        #[command(flatten)]
        write: Write,
    },
    /// Keep numbers from use: test, emergency, fictitious, recall
    Block {
        /// Why
        #[arg(long)]
        reason: String,
        #[command(flatten)]
        range: Range,
        /// Where to put those that are not in the inventory yet
        #[command(flatten)]
        filter: Filter,
    },
    /// Let blocked numbers be used
    Unblock(Range),
    /// Return numbers to their carrier
    Decommission(Range),
    /// Show one
    Get {
        /// Such as +4930123456
        #[arg(value_parser = typed::argument)]
        number: String,
        #[command(flatten)]
        read: Read,
    },
    /// List numbers that fit
    #[command(alias = "search")]
    List(Box<List>),
    /// Look at some free numbers, without holding them
    Available {
        #[command(flatten)]
        filter: Filter,
        /// That begin with these digits (with country code)
        #[arg(long, default_value = "", hide_default_value = true)]
        #[arg(value_parser = typed::prefix)]
        prefix: String,
        /// So many
        #[arg(long, default_value_t = 10)]
        count: u32,
        #[command(flatten)]
        read: Read,
    },
    /// Say which number a tenant would show when it calls a destination
    CallerId {
        /// Such as +4930123456
        #[arg(value_parser = typed::argument)]
        destination: String,
        /// Who calls
        #[arg(long)]
        tenant: String,
        /// Of these types only [default: all but toll-free]
        #[arg(long = "type", value_enum, value_delimiter = ',', value_name = "TYPE,…")]
        types: Vec<Type>,
        /// Without a number of the destination's country: of one of these, in this order
        #[arg(long, value_delimiter = ',', value_name = "ISO,…")]
        fallback: Vec<String>,
        #[command(flatten)]
        read: Read,
    },
}

#[derive(Args)]
#[command(after_help = "Examples:
  meshctl numbers import --pool de +4930123456 +4930123457
  meshctl numbers import --pool de --file numbers.txt
  meshctl numbers import --csv blocks.csv --pool de

A CSV has a head; columns are number (or first), count (or last), pool, country, area, type,
carrier, tags (a=b;c=d). What a line leaves open comes from the flags, then from the numbering plan.
Commas, semicolons or tabs separate. All lines are checked first, and only new numbers are added:
the same command can be repeated, and with --undo it takes them out again.")]
pub(crate) struct Import {
    /// Such as +4930123456
    pub(crate) numbers: Vec<String>,
    /// One number a line, "-" for standard input
    #[arg(long, value_name = "FILE", conflicts_with = "csv")]
    pub(crate) file: Option<PathBuf>,
    /// Numbers and ranges with a head, "-" for standard input
    #[arg(long, value_name = "FILE", conflicts_with = "numbers")]
    pub(crate) csv: Option<PathBuf>,
    /// Of the file, such as windows-1250 [default: UTF-8, UTF-16, else Windows-1252]
    #[arg(long, value_name = "NAME", value_parser = text::encoding)]
    pub(crate) encoding: Option<&'static Encoding>,
    /// Leave this column of the CSV out; repeat for more
    #[arg(long, value_name = "NAME", requires = "csv")]
    pub(crate) ignore_column: Vec<String>,
    /// Lines or ranges of one request
    #[arg(long, default_value_t = 10_000, value_name = "N",
        value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub(crate) batch: u32,
    /// With control nodes of 0.1.0: the same batch under the same name is taken once
    #[arg(long, default_value = "1", value_name = "NAME", hide = true)]
    pub(crate) run: String,
    #[command(flatten)]
    pub(crate) how: Importing,
}

#[derive(Args)]
#[command(after_help = "Example:
  meshctl numbers import-block +49301230000 --count 10000 --pool de --carrier telco

Country, area and type come from the numbering plan unless they are given.")]
pub(crate) struct ImportBlock {
    /// The first one
    pub(crate) first: String,
    /// So many
    #[arg(long)]
    pub(crate) count: u64,
    #[command(flatten)]
    pub(crate) how: Importing,
}

#[derive(Args)]
pub(crate) struct Importing {
    #[command(flatten)]
    pub(crate) shelf: Filter,
    /// Tags of all of them
    #[arg(long, value_delimiter = ',', value_name = "KEY=VALUE,…", value_parser = tag)]
    pub(crate) tag: Vec<Tag>,
    /// Numbers without a "+" begin with their country code
    #[arg(long)]
    pub(crate) without_plus: bool,
    /// Also pass over numbers that are there in another pool, with other details, or given back
    #[arg(long, conflicts_with = "request_id")]
    pub(crate) skip_existing: bool,
    /// Take these numbers out again, if nothing was done to them
    #[arg(long, conflicts_with = "request_id")]
    pub(crate) undo: bool,
    /// Undo only what was imported at this time or later (RFC 3339)
    #[arg(long, value_name = "TIME", value_parser = moment_ms, requires = "undo")]
    pub(crate) since: Option<u64>,
    #[command(flatten)]
    pub(crate) write: Write,
}

#[derive(Args)]
#[command(after_help = "Examples:
  meshctl numbers move +4930123000 --count 100 --from de --to berlin
  meshctl numbers move --all --from berlni --to berlin")]
pub(crate) struct Move {
    /// The first one
    #[arg(required_unless_present = "all")]
    pub(crate) first: Option<String>,
    /// So many from this one on
    #[arg(long, default_value_t = 1)]
    pub(crate) count: u64,
    /// All numbers of the pool
    #[arg(long, conflicts_with_all = ["first", "count"])]
    pub(crate) all: bool,
    /// The pool they are in
    #[arg(long, value_name = "POOL")]
    pub(crate) from: String,
    /// The new one
    #[arg(long, value_name = "POOL")]
    pub(crate) to: String,
    /// Change nothing: make all checks and show what would happen
    #[arg(long)]
    pub(crate) dry_run: bool,
}

#[derive(Args)]
#[command(after_help = "Examples:
  meshctl numbers allocate +4930123456 --tenant acme --to carrier-de
  meshctl numbers allocate --any de --tenant acme
  meshctl numbers allocate --country DE --type mobile --count 50 --tenant acme
  meshctl numbers allocate --reservation res-7 --tenant acme

Several are all allocated, or none.")]
pub(crate) struct Allocate {
    /// These
    #[arg(value_parser = typed::argument)]
    pub(crate) numbers: Vec<String>,
    /// Any free one of this pool (as --pool)
    #[arg(long, value_name = "POOL", conflicts_with_all = ["numbers", "pool"])]
    pub(crate) any: Option<String>,
    #[command(flatten)]
    pub(crate) filter: Filter,
    /// Any that begin with these digits (with country code)
    #[arg(long, default_value = "", hide_default_value = true, conflicts_with = "numbers")]
    #[arg(value_parser = typed::prefix)]
    pub(crate) prefix: String,
    /// So many
    #[arg(long, default_value_t = 1, conflicts_with = "numbers")]
    pub(crate) count: u32,
    /// Those of this reservation, or the named ones of it
    #[arg(long, value_name = "ID")]
    pub(crate) reservation: Option<String>,
    /// The new owner
    #[arg(long)]
    pub(crate) tenant: String,
    /// Trunks their calls leave through, or app/NAME
    #[arg(long, value_delimiter = ',', value_name = "TRUNK[:PRIORITY[:WEIGHT]],…")]
    pub(crate) to: Vec<String>,
    /// Their tags
    #[arg(long, value_delimiter = ',', value_name = "KEY=VALUE,…", value_parser = tag)]
    pub(crate) tag: Vec<Tag>,
    #[command(flatten)]
    pub(crate) shown: Shown,
    #[command(flatten)]
    pub(crate) expected: Expected,
    #[command(flatten)]
    pub(crate) write: Write,
}

#[derive(Args)]
#[command(after_help = "Examples:
  meshctl numbers reserve +4930123456 --tenant acme
  meshctl numbers reserve --pool de --count 10 --for 2h --tenant acme")]
pub(crate) struct Reserve {
    /// These
    #[arg(value_parser = typed::argument)]
    pub(crate) numbers: Vec<String>,
    #[command(flatten)]
    pub(crate) filter: Filter,
    /// Any that begin with these digits (with country code)
    #[arg(long, default_value = "", hide_default_value = true, conflicts_with = "numbers")]
    #[arg(value_parser = typed::prefix)]
    pub(crate) prefix: String,
    /// So many
    #[arg(long, default_value_t = 1, conflicts_with = "numbers")]
    pub(crate) count: u32,
    /// For whom
    #[arg(long)]
    pub(crate) tenant: String,
    /// How long [default: as the country's policy says, else 30m]
    #[arg(long = "for", value_name = "DURATION", value_parser = duration_ms)]
    pub(crate) duration: Option<u64>,
    #[command(flatten)]
    pub(crate) write: Write,
}

#[derive(Subcommand)]
pub(crate) enum Reservations {
    /// List
    List {
        /// Only of this tenant
        #[arg(long, default_value = "", hide_default_value = true)]
        tenant: String,
        #[command(flatten)]
        pages: Pages,
        #[command(flatten)]
        read: Read,
    },
    /// Show one
    Get {
        /// Its id
        id: String,
        #[command(flatten)]
        read: Read,
    },
    /// Hold longer, at most twice
    Extend {
        /// Its id
        id: String,
        /// For whom it is
        #[arg(long)]
        tenant: String,
        /// How long from now on
        #[arg(long = "for", value_name = "DURATION", value_parser = duration_ms)]
        duration: Option<u64>,
        #[command(flatten)]
        write: Write,
    },
    /// Let go what it holds
    Cancel {
        /// Its id
        id: String,
        /// For whom it is
        #[arg(long)]
        tenant: String,
        #[command(flatten)]
        write: Write,
    },
}

#[derive(Args)]
pub(crate) struct One {
    /// Such as +4930123456
    #[arg(value_parser = typed::argument)]
    pub(crate) number: String,
    #[command(flatten)]
    pub(crate) expected: Expected,
    #[command(flatten)]
    pub(crate) write: Write,
}

#[derive(Args)]
pub(crate) struct Range {
    /// Such as +4930123456
    #[arg(value_parser = typed::argument)]
    pub(crate) number: String,
    /// So many from this one on
    #[arg(long, default_value_t = 1)]
    pub(crate) count: u32,
    #[command(flatten)]
    pub(crate) expected: Expected,
    #[command(flatten)]
    pub(crate) write: Write,
}

#[derive(Args)]
#[command(after_help = "Examples:
  meshctl numbers list --tenant acme --all
  meshctl numbers list --country DE --type toll-free --state available
  meshctl numbers search --prefix 4930 --tag customer=4711")]
pub(crate) struct List {
    #[command(flatten)]
    pub(crate) filter: Filter,
    /// Only in this state
    #[arg(long, value_enum)]
    pub(crate) state: Option<State>,
    /// Only of this owner, or last owner
    #[arg(long, default_value = "", hide_default_value = true)]
    pub(crate) tenant: String,
    /// Only those that begin with these digits (with country code)
    #[arg(long, default_value = "", hide_default_value = true)]
    #[arg(value_parser = typed::prefix)]
    pub(crate) prefix: String,
    /// Only with this tag
    #[arg(long, value_name = "KEY[=VALUE]", value_parser = tag)]
    pub(crate) tag: Option<Tag>,
    #[command(flatten)]
    pub(crate) pages: Pages,
    #[command(flatten)]
    pub(crate) read: Read,
}
