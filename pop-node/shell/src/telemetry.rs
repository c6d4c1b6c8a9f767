//! Every metric of a POP: one table of names, kinds, units and meanings.
//!
//! Cores keep plain counters and know no metrics; [`crate::admin`] reads them at each scrape and sets what
//! stands here. `pop_` is the prefix, units are base units, and counters end in `_total`.

use metrics::Unit;
use metrics_exporter_prometheus::{PrometheusBuilder, PrometheusHandle};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Counter,
    Gauge,
    /// A histogram is named by its buckets; `_sum` and `_count` stand beside them.
    Buckets,
}

#[derive(Debug, Clone, Copy)]
pub struct Metric {
    pub name: &'static str,
    pub kind: Kind,
    pub unit: Unit,
    /// The help text, with the labels in braces.
    pub help: &'static str,
}

impl Metric {
    /// Sets a counter to its total.
    pub fn total(&self, value: u64) {
        metrics::counter!(self.name).absolute(value);
    }

    /// Sets one series of a counter to its total.
    pub fn total_of(&self, label: &'static str, of: impl Into<String>, value: u64) {
        metrics::counter!(self.name, label => of.into()).absolute(value);
    }

    pub fn set(&self, value: f64) {
        metrics::gauge!(self.name).set(value);
    }

    /// Sets one series of a gauge.
    pub fn set_of(&self, label: &'static str, of: impl Into<String>, value: f64) {
        metrics::gauge!(self.name, label => of.into()).set(value);
    }
}

type Labels<'a> = [(&'static str, &'a str)];

fn owned(labels: &Labels<'_>) -> Vec<metrics::Label> {
    labels.iter().map(|(name, value)| metrics::Label::new(*name, (*value).to_owned())).collect()
}

impl Metric {
    /// Sets one series, with several labels, of a gauge.
    pub fn set_with(&self, labels: &Labels<'_>, value: f64) {
        metrics::gauge!(self.name, owned(labels)).set(value);
    }

    /// Sets one series, with several labels, of a counter to its total.
    pub fn total_with(&self, labels: &Labels<'_>, value: u64) {
        metrics::counter!(self.name, owned(labels)).absolute(value);
    }
}

macro_rules! table {
    ($($const:ident = $kind:ident $name:literal $unit:ident $help:literal;)+) => {
        $(
            #[doc = $help]
            pub const $const: Metric =
                Metric { name: $name, kind: Kind::$kind, unit: Unit::$unit, help: $help };
        )+

        pub const TABLE: &[Metric] = &[$($const,)+];
    };
}

table! {
    INFO = Gauge "pop_info" Count "Always 1 {pop, region, version}";
    UPTIME = Gauge "pop_uptime_seconds" Seconds "Time since the process started";
    CRASHED = Gauge "pop_crash_timestamp_seconds" Seconds "Unix time of the last start that followed a crash or kill; 0 if none";
    FAILURES = Gauge "pop_recent_failures" Count
        "Failed calls or attempts of an app, recording store or outbox that is still failing, and failed emergency calls {activity, subject, cause}";
    CERTIFICATE_LEFT = Gauge "pop_certificate_left_seconds" Seconds
        "Time until this POP's certificate expires";
    SIP_CERTIFICATE_LEFT = Gauge "pop_sip_certificate_left_seconds" Seconds
        "Time until a certificate for SIP over TLS expires {file}";
    BACKUP_AGE = Gauge "pop_host_backup_age_seconds" Seconds
        "Time since the last daily backup of this POP's host, or since they were set up; 0 if they are off";
    BACKUP_FAILED = Gauge "pop_host_backup_failed" Count
        "1 if the last daily backup of this POP's host failed or was skipped, else 0";
    VIEW_REVISION = Gauge "pop_view_revision" Count "Revision of the cached configuration in use";
    VIEW_LIVE = Gauge "pop_view_live" Count "1 while a control node streams configuration updates, else 0";
    EPOCH = Gauge "pop_epoch" Count "Epoch of the registration; 0 before the first";
    FENCED = Gauge "pop_fenced" Count "1 if a newer process registered as this POP, else 0";
    REVOKED = Gauge "pop_revoked" Count "1 while this POP refuses calls because it was revoked or removed, else 0";
    SICK = Gauge "pop_sick" Count "1 for this POP's current stage of health detection, else 0 {stage}";
    SICK_SIGN = Gauge "pop_sick_sign" Count "1 for the health signal that exceeds its limit or marked this POP unhealthy {sign}";
    SIGN_RATIO = Gauge "pop_sign_ratio" Count "A health signal as a multiple of its limit {sign}";
    HALVES_GUARDED = Gauge "pop_guarded_halves" Count
        "Call legs of other POPs for which this POP is a standby";
    CHECKPOINT_BYTES = Gauge "pop_guarded_bytes" Bytes "Size of the checkpoints that this POP holds as a standby";
    HALVES_UNGUARDED = Gauge "pop_unguarded_halves" Count
        "Answered call legs without a current checkpoint on a standby POP";
    TAKEOVER_MAX = Gauge "pop_takeover_max_seconds" Seconds
        "Deprecated, see pop_takeover_seconds: the longest time from a call leg's failover to the SIP peer's answer";
    CALLS = Gauge "pop_calls_active" Count "Calls now";
    CALLS_COST = Gauge "pop_calls_cost_ratio" Count
        "The share of [limits] max_cost that the calls use now";
    BANS = Gauge "pop_bans" Count "Bans in force, of sources and of single users at a source";
    BANS_BEGUN = Counter "pop_bans_begun_total" Count "Bans started";
    CALLS_LIMIT = Gauge "pop_calls_limit" Count "Maximum number of concurrent calls";
    CALLS_BEGUN = Counter "pop_calls_begun_total" Count
        "Inbound calls admitted (in), and outbound attempts (out) {direction}";
    CALLS_ANSWERED = Counter "pop_calls_answered_total" Count
        "Calls answered, counted where they came in";
    CALLS_REJOINED = Counter "pop_calls_rejoined_total" Count
        "Calls whose legs reconnected after losing their overlay stream";
    TRANSFERS = Counter "pop_transfers_total" Count
        "Transfers that reached their target (made), or did not (failed) {result}";
    REDIRECTS = Counter "pop_redirects_total" Count "3xx responses that were followed or passed on";
    MESSAGES = Counter "pop_messages_total" Count
        "MESSAGE, SUBSCRIBE and NOTIFY that were relayed, or refused {result}";
    CANDIDATES_FAILED = Counter "pop_candidates_failed_total" Count
        "Route candidates that failed, so that the next one was tried";
    CANDIDATES_PASSED_OVER = Counter "pop_candidates_passed_over_total" Count
        "Route candidates tried later because their trunk is down";
    RECORDS = Counter "pop_call_records_total" Count
        "Call records made, discarded as duplicates, or skipped in a flood of refusals {result}";
    CHECKPOINTS_SENT = Counter "pop_capsules_sent_total" Count "Checkpoints sent to standby POPs";
    HALVES_ABROAD = Counter "pop_halves_guarded_abroad_total" Count
        "Call legs whose checkpoints had to be stored in another region";
    TAKEOVER_SLOWDOWNS = Counter "pop_takeover_slowdowns_total" Count
        "Times that failover re-INVITEs to a trunk were slowed down because of 503 responses";
    HALVES_DECLINED = Counter "pop_halves_declined_total" Count
        "Legs of failed POPs that were passed to the next standby for lack of room";
    HALVES_TAKEN = Counter "pop_halves_taken_total" Count
        "Call legs of failed or draining POPs that this POP began to take over";
    TAKEOVERS = Counter "pop_takeovers_total" Count
        "Call legs of other POPs that failed over to this POP, or were lost {result}";
    TAKEOVER = Buckets "pop_takeover_seconds_bucket" Seconds
        "Time from a call leg's failover to the SIP peer's answer {le}";
    HANDOVERS = Counter "pop_handovers_total" Count
        "Call legs that were handed over to another POP, or could not be {result}";
    CPU = Counter "pop_cpu_seconds_total" Count "CPU time of the process";
    MEMORY = Gauge "pop_resident_memory_bytes" Bytes "Resident memory of the process";
    OPEN_FDS = Gauge "pop_open_fds" Count "Open file descriptors";
    FDS_LIMIT = Gauge "pop_fds_limit" Count "File descriptor limit of the process";
    MEDIA_BUSY = Counter "pop_media_busy_seconds_total" Count
        "CPU time of a media thread; its rate is the busy share {thread}";
    PORTS_USED = Gauge "pop_media_ports_used" Count "Legs that have a pair of media ports";
    PORTS_LIMIT = Gauge "pop_media_ports_limit" Count
        "Pairs of media ports; absent with a shared port";
    PORTS_TAKEN = Counter "pop_media_ports_taken_total" Count
        "Media ports that were in use by another process";
    SIP_GLARE = Counter "pop_sip_glare_total" Count "Re-INVITEs refused with 491";
    SIP_INFOS_DROPPED = Counter "pop_sip_infos_dropped_total" Count
        "DTMF digits in INFO that could not be forwarded";
    SIP_PROBES = Counter "pop_sip_probes_total" Count
        "Session refreshes, and in-dialog liveness probes";
    SIP_STRAY_ANSWERS = Counter "pop_sip_stray_answers_total" Count
        "Answers to INVITEs that were cancelled or answered already";
    PINGS = Counter "pop_pings_total" Count
        "OPTIONS to trunks that were sent, or skipped for lack of capacity {result}";
    EXPORTED = Counter "pop_exported_total" Count
        "Messages for HEP and spans for OTLP, sent or dropped {to, result}";
    REGION_LINKS = Gauge "pop_region_links" Count
        "POPs of a region to which the link is up, or down {peer_region, state}";
    REGION_R = Gauge "pop_region_r_factor" Count
        "Lowest E-model R of the paths in use to a region {peer_region}";
    REGION_RTT = Gauge "pop_region_rtt_seconds" Seconds "Longest round-trip time of the paths in use to a region {peer_region}";
    REGION_LOSS = Gauge "pop_region_loss_ratio" Count "Highest loss of the paths in use to a region {peer_region}";
    REGION_JITTER = Gauge "pop_region_jitter_seconds" Seconds "Highest jitter of the paths in use to a region {peer_region}";
    LINK_MISSED = Counter "pop_link_missed_datagrams_total" Count
        "Datagrams from the peer that were lost or reordered {peer}";
    TRUNK_CALLS = Gauge "pop_trunk_calls" Count
        "Calls of a trunk now; trunks beyond 100 count as `_other` {trunk, direction}";
    TRUNK_CALLS_LIMIT = Gauge "pop_trunk_calls_limit" Count
        "A trunk's max_calls, or this member's share of it, for both directions together {trunk}";
    TRUNK_ATTEMPTS = Counter "pop_trunk_attempts_total" Count
        "Call attempts: answered, busy, unanswered, refused by this POP, or failed {trunk, direction, outcome}";
    TRUNK_RESPONSES = Counter "pop_trunk_responses_total" Count
        "Call attempts by final SIP status; a timeout counts as 408 {trunk, direction, status}";
    TRUNK_DELAY = Buckets "pop_trunk_post_dial_delay_seconds_bucket" Seconds
        "Time from the INVITE to the first 18x or 2xx {trunk, direction, le}";
    TRUNK_ENDED = Counter "pop_trunk_ended_total" Count
        "Legs that ended, answered or not {trunk, direction, cause}";
    TRUNK_UP = Gauge "pop_trunk_up" Count
        "0 while all addresses of a trunk are down for this POP, else 1 {trunk}";
    TRUNK_REGISTERED = Gauge "pop_trunk_registered" Count
        "1 while a trunk is registered at its carrier, else 0; only at the POP that registers it {trunk}";
    TRUNK_REGISTRATIONS_BLOCKED = Gauge "pop_trunk_registrations_blocked" Count
        "Trunks that another POP registers because the carrier ignores or refuses this one";
    TRUNK_ADDRESSES_DOWN = Gauge "pop_trunk_addresses_down" Count
        "Addresses of a trunk that are down, and so are tried last {trunk}";
    MEDIA_STALLS = Counter "pop_media_stalls_total" Count
        "Media thread stalls of one second; after three seconds the process exits";
    MEDIA_LEGS = Gauge "pop_media_legs" Count "Open media legs";
    CALL_EVENTS = Counter "pop_call_events_total" Count
        "Deprecated, since each event has a counter of its own: call events {event}";
    CALLS_REFUSED = Counter "pop_calls_refused_total" Count
        "Calls and messages refused or dropped before they became a call {reason}";
    SCREENED_CALLS = Counter "pop_screened_calls_total" Count
        "Inbound calls to tenants that screen, by what was done with them {action}";
    SCREENING_MATCHES = Counter "pop_screening_matches_total" Count
        "Calls that matched a screening rule, which is enforced or only reports {rule, mode}";
    STIR_VERIFICATIONS = Counter "pop_stir_verifications_total" Count
        "STIR/SHAKEN verifications of inbound calls {result}";
    STIR_SIGNATURES = Counter "pop_stir_signatures_total" Count
        "Outbound calls signed with attestation A, B or C or with div, and those with no_key to sign {kind}";
    CALLER_CHECKS_SKIPPED = Counter "pop_caller_checks_skipped_total" Count
        "Reputation scores missed, actions without an app, and certificate fetches and shared events over their limits {what}";
    FRAUD_ALARMS = Counter "pop_fraud_alarms_total" Count
        "Caps reached, calls to closed destinations and sudden changes; the same one once a minute {kind}";
    ANSWERS_REFUSED = Counter "pop_sdp_answers_refused_total" Count
        "SDP answers that were rejected as unusable {reason}";
    SIP_REQUESTS_RECEIVED = Counter "pop_sip_requests_received_total" Count
        "SIP requests passed to call handling";
    SIP_RESPONSES_RECEIVED = Counter "pop_sip_responses_received_total" Count
        "SIP responses passed to call handling";
    SIP_REQUESTS_SENT = Counter "pop_sip_requests_sent_total" Count "Client transactions started";
    SIP_RETRANSMISSIONS_SENT = Counter "pop_sip_retransmissions_sent_total" Count
        "Retransmissions sent";
    SIP_RETRANSMISSIONS_RECEIVED = Counter "pop_sip_retransmissions_received_total" Count
        "Retransmissions received";
    SIP_TIMEOUTS = Counter "pop_sip_timeouts_total" Count "Client transactions that timed out";
    SIP_TRANSPORT_ERRORS = Counter "pop_sip_transport_errors_total" Count
        "Transactions ended by a transport error";
    SIP_ACKS_MISSING = Counter "pop_sip_acks_missing_total" Count "Final responses never ACKed";
    SIP_DROPPED = Counter "pop_sip_dropped_messages_total" Count
        "Messages dropped or answered without a call {reason}";
    SIP_TCP_CONNECTIONS = Gauge "pop_sip_tcp_connections" Count "SIP over TCP connections now";
    PHONES_REGISTERED = Gauge "pop_phones_registered" Count "Registrations of phones and PBXs that this POP holds";
    PHONES_LOCKED_OUT = Gauge "pop_phones_locked_out" Count "Accounts without a registered device whose logins keep failing";
    PHONE_REGISTRATIONS = Counter "pop_phone_registrations_total" Count "REGISTERs answered with 200";
    PHONES_ADOPTED = Counter "pop_phones_adopted_total" Count "Registrations taken over from a failed POP, or taken back";
    PHONE_MESSAGES_LOST = Counter "pop_phone_lost_messages_total" Count "SIP messages to or from a phone that could not be relayed between two POPs";
    RTP_RECEIVED = Counter "pop_rtp_received_packets_total" Count "RTP packets from legs";
    RTP_SENT = Counter "pop_rtp_sent_packets_total" Count "RTP packets to legs";
    KERNEL_RELAY = Gauge "pop_kernel_relay_enabled" Count "1 if the kernel relay is loaded";
    KERNEL_STREAMS = Gauge "pop_kernel_relay_streams" Count "RTP streams that the kernel may relay";
    KERNEL_PACKETS = Counter "pop_kernel_relay_packets_total" Count
        "RTP packets that the kernel relayed; they count as received and sent too";
    KERNEL_RING_PACKETS = Counter "pop_kernel_relay_ring_packets_total" Count
        "Packets for other POPs that were read from a ring buffer instead of a socket";
    KERNEL_STOPS = Counter "pop_kernel_relay_stops_total" Count
        "Times that the kernel passed a packet of its streams to user space {cause}";
    KERNEL_SUSPENSIONS = Counter "pop_kernel_relay_suspensions_total" Count
        "Streams left to user space for 10 s, because the kernel could relay too few of their packets";
    KERNEL_SOFTIRQ = Gauge "pop_kernel_relay_softirq_ratio" Count
        "Share of the last second that the busiest core spent in soft interrupts";
    RTCP_RECEIVED = Counter "pop_rtcp_received_packets_total" Count "RTCP packets from legs";
    RTCP_SENT = Counter "pop_rtcp_sent_packets_total" Count "RTCP packets to legs";
    RTP_DROPPED = Counter "pop_rtp_dropped_packets_total" Count
        "RTP, RTCP and overlay frames dropped {reason}";
    BROWSER_HANDSHAKES = Counter "pop_browser_handshakes_total" Count
        "DTLS handshakes of browsers that succeeded";
    BROWSER_FAILURES = Counter "pop_browser_failures_total" Count
        "Legs of browsers whose media never connected, or was lost {cause}";
    SRTP_OPENED = Counter "pop_srtp_opened_packets_total" Count
        "SRTP packets from legs, checked and decrypted";
    SRTP_PROTECTED = Counter "pop_srtp_protected_packets_total" Count
        "SRTP packets to legs, encrypted";
    SRTCP_OPENED = Counter "pop_srtcp_opened_packets_total" Count
        "SRTCP packets from legs, checked and decrypted";
    SRTCP_PROTECTED = Counter "pop_srtcp_protected_packets_total" Count
        "SRTCP packets to legs, encrypted";
    TRANSCODED = Counter "pop_transcoded_packets_total" Count "Packets encoded by transcoding";
    SUPPRESSED = Counter "pop_noise_suppressed_frames_total" Count
        "Frames of 10 ms whose noise was suppressed";
    SUPPRESSION_SKIPPED = Counter "pop_noise_suppression_skipped_frames_total" Count
        "Frames of 10 ms left noisy because the media thread was too busy";
    REPAIRED = Counter "pop_repaired_frames_total" Count
        "Lost frames played from the copy in the next packet (Opus FEC)";
    OPUS_COMPLEXITY = Gauge "pop_opus_complexity" Count
        "libopus complexity in use, 0 to 10: falls when the media thread is busy";
    CONCEALED = Counter "pop_concealed_frames_total" Count "Frames generated by packet loss concealment";
    RTP_LOST = Counter "pop_rtp_lost_packets_total" Count "RTP packets from legs that were lost";
    STREAM_CHANGES = Counter "pop_rtp_stream_changes_total" Count
        "Accepted changes of a peer's RTP stream during a call {change}";
    SILENCES = Counter "pop_silent_legs_total" Count
        "Legs that received no audio for 10 s from their peer or from another POP, although it was expected {cause}";
    RATINGS = Counter "pop_rated_intervals_total" Count
        "5 s intervals of a leg, a stream from another POP, or the audio that a peer receives, by MOS (good: 4.2 and more, fair: 4.0, poor: 3.6, bad: 2.6) {of, rating}";
    JITTER = Buckets "pop_rated_jitter_seconds_bucket" Seconds
        "5 s intervals of a leg or of a stream from another POP, by interarrival jitter {of, le}";
    ROUND_TRIP = Buckets "pop_rated_round_trip_seconds_bucket" Seconds
        "5 s intervals, by round-trip time to the peer (RTCP) or the other POP {of, le}";
    DELAY_CHANGE = Buckets "pop_rated_delay_change_seconds_bucket" Seconds
        "5 s intervals, by the increase in delay since the stream began {of, le}";
    BURST_RATIO = Buckets "pop_rated_burst_ratio_bucket" Count
        "5 s intervals with loss, by BurstR (G.107): 1 for random loss, more for bursts {of, le}";
    CONCEALED_RATIO = Buckets "pop_rated_concealed_ratio_bucket" Count
        "5 s intervals decoded here, by the share of concealed frames {of, le}";
    DATAGRAMS_RECEIVED = Counter "pop_overlay_received_datagrams_total" Count
        "Overlay datagrams received";
    DATAGRAMS_SENT = Counter "pop_overlay_sent_datagrams_total" Count "Overlay datagrams sent";
    FRAMES_RECEIVED = Counter "pop_overlay_received_frames_total" Count "Overlay frames received";
    FRAMES_SENT = Counter "pop_overlay_sent_frames_total" Count "Overlay frames sent";
    SHELL_DROPPED = Counter "pop_shell_dropped_total" Count
        "Dropped between socket and core, or by the kernel at a full socket of legs or the overlay {reason}";
    LINK_UP = Gauge "pop_link_up" Count "1 while the link to the peer is up, else 0 {peer}";
    LINK_RTT = Gauge "pop_link_rtt_seconds" Seconds "Round-trip time measured by QUIC {peer}";
    LINK_RECEIVED = Counter "pop_link_received_datagrams_total" Count
        "Datagrams from the peer {peer}";
    LINK_LOST = Gauge "pop_link_lost_datagrams" Count
        "Deprecated, see pop_link_missed_datagrams_total: datagrams from the peer that did not arrive {peer}";
    COPIES_RECEIVED = Counter "pop_overlay_received_copies_total" Count
        "Overlay datagrams whose frames had already arrived on another path";
    DATAGRAMS_PASSED = Counter "pop_overlay_passed_datagrams_total" Count
        "Overlay datagrams relayed from one POP to another";
    PATH_GOOD = Gauge "pop_path_good" Count "1 if the path to the peer is up, else 0; deprecated, see pop_region_* {peer, path}";
    PATH_R = Gauge "pop_path_r_factor" Count
        "E-model R (G.107) of a G.711 call by this path; deprecated, see pop_region_* {peer, path}";
    PATH_RTT = Gauge "pop_path_rtt_seconds" Seconds "Round-trip time measured by probes; deprecated, see pop_region_* {peer, path}";
    PATH_LOSS = Gauge "pop_path_loss_ratio" Count
        "Share lost towards the peer in the last seconds; deprecated, see pop_region_* {peer, path}";
    PATH_JITTER = Gauge "pop_path_jitter_seconds" Seconds
        "Interarrival jitter at the peer; deprecated, see pop_region_* {peer, path}";
    PATH_QUEUEING = Gauge "pop_path_queueing_seconds" Seconds
        "One-way delay to the peer above the recent minimum; deprecated, see pop_region_* {peer, path}";
    PATH_CHANGES = Counter "pop_path_changes_total" Count
        "Changes of the route to the peer {peer, reason}";
    PATH_RISK = Gauge "pop_path_bgp_risk" Count
        "Penalty in R that BGP data gives the path {peer, path}";
    PATH_DRAINED = Gauge "pop_path_drained" Count
        "1 if BGP data indicates that the path must be avoided, else 0 {peer, path}";
    BGP_FEED_UP = Gauge "pop_bgp_feed_up" Count
        "1 while the router sends usable BMP data; at 0, paths are chosen by measurement only {router}";
    BGP_DISTRUSTS = Counter "pop_bgp_distrusts_total" Count
        "Times that a router's data about a neighbor was discarded as unreliable {router, reason}";
    BGP_NEIGHBOR_UP = Gauge "pop_bgp_neighbor_up" Count
        "1 while the router's BGP session with the upstream is up, else 0 {router, neighbor}";
    BGP_NEIGHBOR_DOWNS = Counter "pop_bgp_neighbor_downs_total" Count
        "Times that the router's BGP session with the upstream went down {router, neighbor}";
    BGP_ROUTES = Gauge "pop_bgp_routes" Count
        "Routes kept: those that cover an address of interest {router, neighbor}";
    BGP_ADDRESSES = Gauge "pop_bgp_addresses" Count "Addresses of interest: those whose BGP routes this POP tracks";
    BGP_ROUTE_CHANGES = Counter "pop_bgp_route_changes_total" Count
        "Changes of an upstream's route to an address of interest";
    BGP_WITHDRAWALS = Counter "pop_bgp_withdrawals_total" Count
        "Withdrawals of an upstream's route to an address of interest";
    BMP_MESSAGES = Counter "pop_bmp_messages_total" Count "BMP messages received from routers";
    BMP_IGNORED = Counter "pop_bmp_ignored_total" Count
        "BMP messages or routes that were ignored {router, reason}";
    BMP_HANGUPS = Counter "pop_bmp_hangups_total" Count
        "Connections of routers that ended, or were refused {reason}";
    RPKI_CACHE_UP = Gauge "pop_rpki_cache_up" Count
        "1 for the RPKI cache that is connected; 0 for the others {cache}";
    RPKI_CACHE_LEFT = Counter "pop_rpki_cache_left_total" Count
        "Connections to RPKI caches that ended, or could not be established {reason}";
    RPKI_RECORDS = Gauge "pop_rpki_records" Count
        "Records (VRPs) of RPKI kept: those that cover an address of interest";
    RPKI_INVALID = Gauge "pop_rpki_invalid_ways" Count
        "Routes to addresses of interest whose origin is RPKI-invalid";
    OUTBOX_UP = Gauge "pop_outbox_up" Count "0 if the last delivery of events failed, else 1 {outbox}";
    OUTBOX_PENDING = Gauge "pop_outbox_pending_bytes" Bytes "Events queued on disk {outbox}";
    OUTBOX_DELIVERED = Counter "pop_outbox_delivered_total" Count
        "Events that the destination acknowledged {outbox}";
    OUTBOX_FAILURES = Counter "pop_outbox_failures_total" Count
        "Deliveries that failed and will be tried again {outbox}";
    OUTBOX_DROPPED = Counter "pop_outbox_dropped_total" Count
        "Events that will never be delivered {outbox, reason}";
    APP_INFO = Gauge "pop_app_info" Count "Always 1 on an application node {node, region, version}";
    APPS_WITHOUT_NODE = Gauge "pop_apps_without_node" Count "Apps and menus in the mesh while no application node is running, else 0";
    APP_RESTARTS = Counter "pop_app_restarts_total" Count
        "Restarts of this POP's child process for voice apps";
    APP_PROGRAMS = Gauge "pop_app_programs" Count "Calls whose app or menu runs at this node";
    APP_ROOMS = Gauge "pop_app_rooms" Count
        "Conferences, and calls with guests, whose audio this node mixes";
    APP_ROOM_MOVES = Counter "pop_app_room_moves_total" Count
        "Calls that this node sent on to the node of their room";
    APP_STARTED = Counter "pop_app_started_total" Count "Calls whose app or menu began at this node";
    APP_RESUMED = Counter "pop_app_resumed_total" Count
        "Calls whose app or menu resumed at this node after their node or their POP changed";
    APP_REFUSED = Counter "pop_app_refused_total" Count
        "Calls, taps and messages that this node rejected {reason}";
    APP_WEBHOOK = Buckets "pop_app_webhook_seconds_bucket" Seconds
        "Time until an app answered with a document, or failed to";
    APP_VERB_ERRORS = Counter "pop_app_verb_errors_total" Count "Steps of apps and menus that failed {reason}";
    APP_IGNORED = Counter "pop_app_ignored_attributes_total" Count
        "Unsupported attributes in documents that were safely ignored";
    APP_SKIPPED = Counter "pop_app_skipped_frames_total" Count
        "Frames of 20 ms that callers missed because this node was behind";
    APP_API_REQUESTS = Counter "pop_app_api_requests_total" Count "Requests of the calls API {status}";
    APP_NOTIFICATIONS_LOST = Counter "pop_app_notifications_lost_total" Count
        "Callbacks and voice messages that could not be delivered to an app after all retries";
    APP_CALLBACKS_PENDING = Gauge "pop_app_callbacks_pending" Count
        "Callbacks and voice messages that are being sent or wait for a retry";
    APP_CALLBACK_SPOOL_DROPS = Counter "pop_app_callback_spool_drops_total" Count
        "Callbacks that could not be saved on disk, and undelivered voice messages that were deleted {reason}";
    APP_COPIES = Gauge "pop_app_copies" Count
        "Undelivered events and callbacks that are copied to another node, uncopied, or held for another node {state}";
    APP_COPIES_DROPPED = Counter "pop_app_copies_dropped_total" Count
        "Undelivered events and callbacks for whose second copy there was no room";
    APP_COPIES_TAKEN_OVER = Counter "pop_app_copies_taken_over_total" Count
        "Events and callbacks of lost nodes that this node has taken over";
    APP_STREAM_MEMORY_SHORTAGES = Counter "pop_app_stream_memory_shortages_total" Count
        "Times that a media stream was held back or ended because all streams together had used up their memory";
    HTTP_CONNECTIONS_REFUSED = Counter "pop_http_connections_refused_total" Count
        "Connections that were refused or evicted at a limit, or closed because they were too slow {listener}";
    APP_COOKIES_DROPPED = Counter "pop_app_cookies_dropped_total" Count
        "Cookies of apps that were dropped because their call had too many";
    APP_MENU_FILES = Counter "pop_app_menu_files_total" Count
        "Sound files of menus that were fetched ahead of calls {result}";
    CENTRE_WAITING = Gauge "pop_centre_waiting_tickets" Count
        "Tickets that wait for an agent, at the node that runs the tenant's router {tenant, queue}";
    CENTRE_OLDEST_WAIT = Gauge "pop_centre_oldest_wait_seconds" Seconds
        "The longest wait in the queue now {tenant, queue}";
    CENTRE_AGENTS = Gauge "pop_centre_agents" Count "Agents that the router knows {tenant, status}";
    CENTRE_OFFERS = Counter "pop_centre_offers_total" Count
        "Offers to agents that have ended {tenant, result}";
    CENTRE_ROUTER_REFUSALS = Counter "pop_centre_router_refusals_total" Count
        "Tickets and socket messages that the router refused {tenant, reason}";
    CENTRE_UNROUTED = Gauge "pop_centre_unrouted_tickets" Count
        "Tickets of this node's calls while it reaches no router {tenant}";
    CENTRE_ROUTER_CHANGES = Counter "pop_centre_router_changes_total" Count
        "Times that this node moved a tenant's tickets and sockets to the router of another node";
    CENTRE_SOCKETS = Gauge "pop_centre_sockets" Count "Open connections of the centre socket";
    CENTRE_SOCKET_REFUSALS = Counter "pop_centre_socket_refusals_total" Count
        "Connections and messages of the centre socket that this node refused {reason}";
    RECORDINGS = Gauge "pop_recording_active" Count "Recordings that this node is writing";
    RECORDING_GAPS = Counter "pop_recording_gap_seconds_total" Count
        "Seconds that this recorder marked as missing, summed over channels {cause}";
    RECORDING_PENDING = Gauge "pop_recording_pending_bytes" Bytes
        "Finished parts of recordings that wait on disk for their upload";
    RECORDING_STORED = Counter "pop_recording_stored_total" Count "Parts of recordings uploaded";
    RECORDING_FAILURES = Counter "pop_recording_upload_failures_total" Count
        "Uploads of recordings that failed and will be tried again";
    RECORDING_DROPPED = Counter "pop_recording_dropped_total" Count
        "Pieces of recordings, about a second each, that did not reach the disk {reason}";
    LOG_LOST = Counter "pop_log_lines_lost_total" Count
        "Log lines dropped because the log's reader or disk is too slow";
    LINK_JITTER = Gauge "pop_link_jitter_seconds" Seconds "Interarrival jitter {peer}";
}

/// Makes the recorder this process's own and describes the table.
pub fn install() -> Result<PrometheusHandle, metrics_exporter_prometheus::BuildError> {
    let seconds = [0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0];
    let handle = PrometheusBuilder::new().set_buckets(&seconds)?.install_recorder()?;
    metrics::describe_histogram!(APP_WEBHOOK.name.trim_end_matches("_bucket"), APP_WEBHOOK.help);
    for metric in TABLE {
        match metric.kind {
            // Those of a POP do not pass through the recorder: see `admin/histograms.rs`.
            Kind::Buckets => {}
            Kind::Counter => metrics::describe_counter!(metric.name, metric.unit, metric.help),
            Kind::Gauge => metrics::describe_gauge!(metric.name, metric.unit, metric.help),
        }
    }
    Ok(handle)
}

/// Returns what counts the refused connections of an HTTP listener.
pub fn count_refused_connections(listener: &'static str) -> impl Fn() + Clone + Send + 'static {
    move || metrics::counter!(HTTP_CONNECTIONS_REFUSED.name, "listener" => listener).increment(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_tell_kind_and_unit() {
        for metric in TABLE {
            assert!(metric.name.starts_with("pop_"), "{}", metric.name);
            let name = metric.name.strip_suffix("_bucket").unwrap_or(metric.name);
            assert_eq!(metric.kind == Kind::Buckets, name != metric.name, "{name}");
            assert_eq!(metric.kind == Kind::Counter, name.ends_with("_total"), "{name}");
            if matches!(metric.unit, Unit::Seconds) {
                assert!(name.ends_with("_seconds"), "{name}");
            }
        }
    }
}
