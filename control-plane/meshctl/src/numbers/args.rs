//! Arguments of `meshctl numbers`.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use encoding_rs::Encoding;
use meshctl_client::text;
use meshctl_client::values::{
    ComplianceRefs, Expected, Filter, Pages, Read, State, Type, duration_ms, moment_ms, tag,
};
use meshctl_client::write::Write;
use proto::control::Tag;

use super::typed;

/// Two of these are never used at once, so their size does not matter.
#[derive(Subcommand)]
pub(crate) enum Numbers {
    /// Add numbers to a pool, from arguments, a list or a CSV file
    Import(Import),
    /// Add a range of numbers; a range of any size is stored as one block
    ImportBlock(ImportBlock),
    /// Move numbers to another pool; owners and calls are not affected
    Move(Move),
    /// List the imported ranges
    Blocks {
        #[command(flatten)]
        filter: Filter,
        #[command(flatten)]
        pages: Pages,
        #[command(flatten)]
        read: Read,
    },
    /// Count the numbers in each pool by state
    Pools(Read),
    /// Allocate numbers to a tenant: specific ones, any that match, or a reservation
    Allocate(Box<Allocate>),
    /// Return a quarantined number to its previous owner
    Reclaim {
        /// Number, such as +4930123456
        #[arg(value_parser = typed::argument)]
        number: String,
        /// Previous owner
        #[arg(long)]
        tenant: String,
        /// Trunks or app/NAME that receive the calls
        #[arg(long, value_delimiter = ',', value_name = "TRUNK[:PRIORITY[:WEIGHT]],…")]
        to: Vec<String>,
        #[command(flatten)]
        write: Write,
    },
    /// Reserve available numbers for a tenant
    Reserve(Reserve),
    /// List, extend and cancel reservations
    #[command(subcommand)]
    Reservations(Reservations),
    /// Activate a pending number once its country's requirements are met
    Activate {
        /// Number, such as +4930123456
        #[arg(value_parser = typed::argument)]
        number: String,
        /// Current owner
        #[arg(long)]
        tenant: String,
        #[command(flatten)]
        shown: ComplianceRefs,
        #[command(flatten)]
        expected: Expected,
        #[command(flatten)]
        write: Write,
    },
    /// Reject a pending number and take it back
    Reject(NumberArgs),
    /// Release a number into quarantine
    Release {
        /// Number, such as +4930123456
        #[arg(value_parser = typed::argument)]
        number: String,
        /// Current owner
        #[arg(long)]
        tenant: String,
        #[command(flatten)]
        expected: Expected,
        #[command(flatten)]
        write: Write,
    },
    /// Transfer a number to another tenant, without quarantine
    Transfer {
        /// Number, such as +4930123456
        #[arg(value_parser = typed::argument)]
        number: String,
        /// Current owner
        #[arg(long, value_name = "TENANT")]
        from: String,
        /// New owner
        #[arg(long, value_name = "TENANT")]
        to: String,
        #[command(flatten)]
        shown: ComplianceRefs,
        #[command(flatten)]
        expected: Expected,
        #[command(flatten)]
        write: Write,
    },
    /// Suspend a number's calls; it keeps its owner
    Suspend {
        /// Reason, such as "unpaid" or "abuse"
        #[arg(long)]
        reason: String,
        #[command(flatten)]
        one: NumberArgs,
    },
    /// Resume a suspended number
    Resume(NumberArgs),
    /// Change a number's trunks or tags
    #[command(alias = "update")]
    Set {
        /// Number, such as +4930123456
        #[arg(value_parser = typed::argument)]
        number: String,
        /// Current owner
        #[arg(long)]
        tenant: String,
        /// Trunks or app/NAME that receive the calls; replaces the current ones
        #[arg(long, value_delimiter = ',', value_name = "TRUNK[:PRIORITY[:WEIGHT]],…")]
        to: Option<Vec<String>>,
        /// Tags; replaces the current ones
        #[arg(long, value_delimiter = ',', value_name = "KEY=VALUE,…", value_parser = tag)]
        tag: Option<Vec<Tag>>,
        #[command(flatten)]
        expected: Expected,
        #[command(flatten)]
        write: Write,
    },
    /// Block numbers from use, such as test, emergency, fictitious or recalled numbers
    Block {
        /// Reason
        #[arg(long)]
        reason: String,
        #[command(flatten)]
        range: Range,
        /// Pool and details for numbers that are not in the inventory yet
        #[command(flatten)]
        filter: Filter,
    },
    /// Unblock numbers
    Unblock(Range),
    /// Return numbers to their carrier
    Decommission(Range),
    /// Print a number
    Get {
        /// Number, such as +4930123456
        #[arg(value_parser = typed::argument)]
        number: String,
        #[command(flatten)]
        read: Read,
    },
    /// List numbers that match the filters
    #[command(alias = "search")]
    List(Box<List>),
    /// List some available numbers without reserving them
    Available {
        #[command(flatten)]
        filter: Filter,
        /// Only numbers that start with these digits, including the country code
        #[arg(long, default_value = "", hide_default_value = true)]
        #[arg(value_parser = typed::prefix)]
        prefix: String,
        /// How many numbers
        #[arg(long, default_value_t = 10)]
        count: u32,
        #[command(flatten)]
        read: Read,
    },
    /// Show the caller ID that a tenant would present to a destination
    CallerId {
        /// Number, such as +4930123456
        #[arg(value_parser = typed::argument)]
        destination: String,
        /// Calling tenant
        #[arg(long)]
        tenant: String,
        /// Only these number types [default: all except toll-free]
        #[arg(long = "type", value_enum, value_delimiter = ',', value_name = "TYPE,…")]
        types: Vec<Type>,
        /// Countries to try, in order, if the tenant has no number in the destination's country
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

A CSV file needs a header row. Its columns are number (or first), count (or last), pool, country,
area, type, carrier and tags (a=b;c=d), separated by commas, semicolons or tabs. Missing values come
from the flags, then from the numbering plan. All lines are validated first and only new numbers are
added, so the command is safe to repeat. Repeat it with --undo to remove the numbers again.")]
pub(crate) struct Import {
    /// Numbers, such as +4930123456
    pub(crate) numbers: Vec<String>,
    /// File with one number per line; "-" for standard input
    #[arg(long, value_name = "FILE", conflicts_with = "csv")]
    pub(crate) file: Option<PathBuf>,
    /// CSV or .xlsx file of numbers and ranges, with a header row; "-" for standard input
    #[arg(long, value_name = "FILE", conflicts_with = "numbers")]
    pub(crate) csv: Option<PathBuf>,
    /// File encoding, such as windows-1250 [default: UTF-8 or UTF-16, otherwise Windows-1252]
    #[arg(long, value_name = "NAME", value_parser = text::encoding)]
    pub(crate) encoding: Option<&'static Encoding>,
    /// Ignore this CSV column; repeatable
    #[arg(long, value_name = "NAME", requires = "csv")]
    pub(crate) ignore_column: Vec<String>,
    #[command(flatten)]
    pub(crate) ignored_lines: crate::remarks::IgnoredLines,
    #[command(flatten)]
    pub(crate) sheet: mesh_workbook::SheetOptions,
    /// Lines or ranges per request
    #[arg(long, default_value_t = 10_000, value_name = "N",
        value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub(crate) batch: u32,
    /// Has no effect, and is accepted for existing scripts
    #[arg(id = "run", long = "run", value_name = "NAME", hide = true)]
    _run: Option<String>,
    #[command(flatten)]
    pub(crate) how: ImportArgs,
}

#[derive(Args)]
#[command(after_help = "Example:
  meshctl numbers import-block +49301230000 --count 10000 --pool de --carrier telco

Country, area and type come from the numbering plan unless they are given.")]
pub(crate) struct ImportBlock {
    /// First number
    pub(crate) first: String,
    /// How many numbers
    #[arg(long)]
    pub(crate) count: u64,
    #[command(flatten)]
    pub(crate) how: ImportArgs,
}

#[derive(Args)]
pub(crate) struct ImportArgs {
    #[command(flatten)]
    pub(crate) shelf: Filter,
    /// Tags for all the numbers
    #[arg(long, value_delimiter = ',', value_name = "KEY=VALUE,…", value_parser = tag)]
    pub(crate) tag: Vec<Tag>,
    /// Treat numbers without "+" as starting with their country code
    #[arg(long)]
    pub(crate) without_plus: bool,
    /// Also skip numbers that exist in another pool or with other details, or were decommissioned
    #[arg(long, conflicts_with = "request_id")]
    pub(crate) skip_existing: bool,
    /// Remove these numbers again, if they are unchanged since the import
    #[arg(long, conflicts_with = "request_id")]
    pub(crate) undo: bool,
    /// Undo only imports at or after this time (RFC 3339)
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
    /// First number
    #[arg(required_unless_present = "all")]
    pub(crate) first: Option<String>,
    /// How many consecutive numbers
    #[arg(long, default_value_t = 1)]
    pub(crate) count: u64,
    /// All numbers in the pool
    #[arg(long, conflicts_with_all = ["first", "count"])]
    pub(crate) all: bool,
    /// Current pool
    #[arg(long, value_name = "POOL")]
    pub(crate) from: String,
    /// New pool
    #[arg(long, value_name = "POOL")]
    pub(crate) to: String,
    /// Validate and show what would happen, without changing anything
    #[arg(long)]
    pub(crate) dry_run: bool,
}

#[derive(Args)]
#[command(after_help = "Examples:
  meshctl numbers allocate +4930123456 --tenant acme --to office
  meshctl numbers allocate --any de --tenant acme
  meshctl numbers allocate --country DE --type mobile --count 50 --tenant acme
  meshctl numbers allocate --reservation res-7 --tenant acme

Either all the numbers are allocated, or none.")]
pub(crate) struct Allocate {
    /// Specific numbers
    #[arg(value_parser = typed::argument)]
    pub(crate) numbers: Vec<String>,
    /// Any available number in this pool (same as --pool)
    #[arg(long, value_name = "POOL", conflicts_with_all = ["numbers", "pool"])]
    pub(crate) any: Option<String>,
    #[command(flatten)]
    pub(crate) filter: Filter,
    /// Only numbers that start with these digits, including the country code
    #[arg(long, default_value = "", hide_default_value = true, conflicts_with = "numbers")]
    #[arg(value_parser = typed::prefix)]
    pub(crate) prefix: String,
    /// How many numbers
    #[arg(long, default_value_t = 1, conflicts_with = "numbers")]
    pub(crate) count: u32,
    /// Allocate this reservation's numbers, or only those named
    #[arg(long, value_name = "ID")]
    pub(crate) reservation: Option<String>,
    /// New owner
    #[arg(long)]
    pub(crate) tenant: String,
    /// Trunks or app/NAME that receive the calls
    #[arg(long, value_delimiter = ',', value_name = "TRUNK[:PRIORITY[:WEIGHT]],…")]
    pub(crate) to: Vec<String>,
    /// Tags for all the numbers
    #[arg(long, value_delimiter = ',', value_name = "KEY=VALUE,…", value_parser = tag)]
    pub(crate) tag: Vec<Tag>,
    #[command(flatten)]
    pub(crate) shown: ComplianceRefs,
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
    /// Specific numbers
    #[arg(value_parser = typed::argument)]
    pub(crate) numbers: Vec<String>,
    #[command(flatten)]
    pub(crate) filter: Filter,
    /// Only numbers that start with these digits, including the country code
    #[arg(long, default_value = "", hide_default_value = true, conflicts_with = "numbers")]
    #[arg(value_parser = typed::prefix)]
    pub(crate) prefix: String,
    /// How many numbers
    #[arg(long, default_value_t = 1, conflicts_with = "numbers")]
    pub(crate) count: u32,
    /// Tenant that holds the reservation
    #[arg(long)]
    pub(crate) tenant: String,
    /// Duration [default: the country's policy, otherwise 30m]
    #[arg(long = "for", value_name = "DURATION", value_parser = duration_ms)]
    pub(crate) duration: Option<u64>,
    #[command(flatten)]
    pub(crate) write: Write,
}

#[derive(Subcommand)]
pub(crate) enum Reservations {
    /// List reservations
    List {
        /// Only this tenant
        #[arg(long, default_value = "", hide_default_value = true)]
        tenant: String,
        #[command(flatten)]
        pages: Pages,
        #[command(flatten)]
        read: Read,
    },
    /// Print a reservation
    Get {
        /// Reservation id
        id: String,
        #[command(flatten)]
        read: Read,
    },
    /// Extend a reservation, at most twice
    Extend {
        /// Reservation id
        id: String,
        /// Tenant that holds the reservation
        #[arg(long)]
        tenant: String,
        /// New duration, from now
        #[arg(long = "for", value_name = "DURATION", value_parser = duration_ms)]
        duration: Option<u64>,
        #[command(flatten)]
        write: Write,
    },
    /// Cancel a reservation and free its numbers
    Cancel {
        /// Reservation id
        id: String,
        /// Tenant that holds the reservation
        #[arg(long)]
        tenant: String,
        #[command(flatten)]
        write: Write,
    },
}

#[derive(Args)]
pub(crate) struct NumberArgs {
    /// Number, such as +4930123456
    #[arg(value_parser = typed::argument)]
    pub(crate) number: String,
    #[command(flatten)]
    pub(crate) expected: Expected,
    #[command(flatten)]
    pub(crate) write: Write,
}

#[derive(Args)]
pub(crate) struct Range {
    /// Number, such as +4930123456
    #[arg(value_parser = typed::argument)]
    pub(crate) number: String,
    /// How many consecutive numbers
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
  meshctl numbers list --prefix 4930 --tag customer=4711")]
pub(crate) struct List {
    #[command(flatten)]
    pub(crate) filter: Filter,
    /// Only in this state
    #[arg(long, value_enum)]
    pub(crate) state: Option<State>,
    /// Only this current or previous owner
    #[arg(long, default_value = "", hide_default_value = true)]
    pub(crate) tenant: String,
    /// Only numbers that start with these digits, including the country code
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
