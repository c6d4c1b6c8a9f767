//! The arguments of `meshctl trunks`.

use std::path::PathBuf;

use clap::{Args, Subcommand, ValueEnum};
use meshctl_client::values::{Pages, Read};
use meshctl_client::write::Write;

#[derive(Subcommand)]
pub(crate) enum Trunks {
    /// List trunks
    List {
        #[command(flatten)]
        pages: Pages,
        #[command(flatten)]
        read: Read,
    },
    /// Create or replace a trunk, from flags or a file
    Put(Box<PutTrunk>),
    /// Print all settings of a trunk, without its passwords
    Get {
        /// Trunk id
        id: String,
    },
    /// Show a trunk's statistics per POP: calls, limit, answer ratio (ASR), post-dial delay, SIP responses,
    /// OPTIONS
    Show {
        /// Trunk id
        id: String,
        /// Count calls that started within this period
        #[arg(long, value_name = "DURATION", default_value = "15m", value_parser = meshctl_client::values::duration_ms)]
        since: u64,
    },
    /// List recent source addresses that were ignored because they match no trunk, with the closest trunk
    Unknown {
        /// Maximum number of entries
        #[arg(long, value_name = "N", default_value_t = 20)]
        limit: usize,
    },
    /// Change the named settings of a trunk and keep the others
    Set(super::SetTrunk),
    /// Describe all trunk settings and the profiles for --like
    Options {
        /// Only settings whose key contains this text
        word: Option<String>,
    },
    /// Place a test call through a trunk and measure its audio; exits 0 if it works
    Test(super::test_call::TestTrunk),
    /// Stream a trunk's SIP messages
    Trace {
        /// Trunk id
        id: String,
        #[command(flatten)]
        options: super::trace::TraceOptions,
    },
    /// Test header rules on a SIP message and show what they set, drop and pass
    Headers(super::TryHeaders),
    /// Delete a trunk that no route uses
    Delete {
        /// Trunk id
        id: String,
        #[command(flatten)]
        write: Write,
    },
}

#[derive(Args)]
pub(crate) struct PutTrunk {
    /// Trunk id (omit with --file)
    #[arg(required_unless_present = "file")]
    pub(crate) id: Option<String>,
    /// TOML or JSON file in the format of `trunks get` or `trunks list` with `--output json`
    #[arg(long, value_name = "FILE", conflicts_with_all = ["id", "like", "pop", "accepts", "host", "port",
        "transport", "source", "codec", "srtp", "low_bandwidth", "noise_suppression", "max_calls", "default_region", "outbound_auth",
        "inbound_auth", "may_call"])]
    pub(crate) file: Option<PathBuf>,
    /// Start from the profile for this kind of peer; other flags override it
    #[arg(long, value_name = "PEER", value_parser = super::profile_names())]
    pub(crate) like: Option<String>,
    /// Any setting from `trunks options`, in the syntax of `trunks set`; repeatable
    #[arg(long, value_name = "KEY=VALUE")]
    pub(crate) set: Vec<String>,
    /// POPs that connect to the trunk, in order of preference
    #[arg(long, value_delimiter = ',', value_name = "POP,…")]
    pub(crate) pop: Vec<String>,
    /// POPs besides those of --pop that the carrier accepts after a failover; '*' for all [default: unknown,
    /// so any POP is tried]
    #[arg(long, value_delimiter = ',', value_name = "POP,…")]
    pub(crate) accepts: Vec<String>,
    /// Host to send INVITEs to; omit for an inbound-only trunk
    #[arg(long, default_value = "")]
    pub(crate) host: String,
    /// SIP port [default: 5060, 5061 for TLS, or the host name's SRV record]
    #[arg(long, default_value_t = 0, hide_default_value = true)]
    pub(crate) port: u16,
    /// SIP transport [default: udp]
    #[arg(long, value_enum)]
    pub(crate) transport: Option<Transport>,
    /// Addresses or CIDR blocks that the trunk calls from; omit for an outbound-only trunk
    #[arg(long, value_delimiter = ',', value_name = "ADDRESS,…")]
    pub(crate) source: Vec<String>,
    /// What the trunk may call: `own` numbers and phones, for a carrier, or `any` route, for your PBX
    /// [default: any, with a warning]
    #[arg(long, value_parser = ["own", "any"], value_name = "WHAT")]
    pub(crate) may_call: Option<String>,
    /// Codecs in order of preference: opus, G722, PCMU, PCMA; pass-through only: G729, iLBC, AMR, AMR-WB, EVS
    /// [default: all]
    #[arg(long, value_delimiter = ',', value_name = "CODEC,…")]
    pub(crate) codec: Vec<String>,
    /// SRTP policy: accept it if offered, offer it but allow plain RTP, or require it; upgrade the trunk's
    /// POPs first [default: accepted]
    #[arg(long, value_enum)]
    pub(crate) srtp: Option<Srtp>,
    /// Optimize for a slow link (2G): Opus at 10 kb/s, long packets, and redundancy if the peer supports it
    #[arg(long)]
    pub(crate) low_bandwidth: bool,
    /// Suppress noise in audio from this trunk; requires transcoding its calls
    #[arg(long)]
    pub(crate) noise_suppression: bool,
    /// Maximum concurrent calls per POP; 0 for no limit
    #[arg(long, default_value_t = 0)]
    pub(crate) max_calls: u32,
    /// Country for numbers in national format, such as DE [default: E.164 only]
    #[arg(long, default_value = "", hide_default_value = true, value_name = "COUNTRY")]
    pub(crate) default_region: String,
    /// Credentials for answering the trunk's digest challenges (prefer --file for passwords)
    #[arg(long, value_name = "USER:PASSWORD")]
    pub(crate) outbound_auth: Option<String>,
    /// Credentials that the trunk must present for its INVITEs
    #[arg(long, value_name = "USER:PASSWORD[:REALM]")]
    pub(crate) inbound_auth: Option<String>,
    #[command(flatten)]
    pub(crate) write: Write,
}

#[derive(ValueEnum, Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Transport {
    Udp,
    Tcp,
    Tls,
}

#[derive(ValueEnum, Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Srtp {
    Accepted,
    Offered,
    Required,
}
