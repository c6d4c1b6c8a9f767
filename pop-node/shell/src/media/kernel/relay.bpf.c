// The kernel relay: tc programs that forward the next packet of an RTP stream, and pass all else to the stack.
// `Flow::relay` in pop-media specifies them, and table.rs writes the same structures.
// They also put packets for other POPs into the ring buffer of a media thread, which ring.rs reads.
//
// `tests/run bpf` builds relay.bpf.o, which is committed so that users need no clang.
//
// Without CAP_PERFMON the verifier refuses stack that only a helper has written. That of Linux 6.1 also refuses a
// narrow write over a wide one, so keys are written in whole 64-bit words.
// Only helpers that are open to non-GPL programs are used.

typedef unsigned char u8;
typedef unsigned short u16;
typedef unsigned int u32;
typedef unsigned long long u64;

#define SECTION(name) __attribute__((section(name), used))
#define INLINE static inline __attribute__((always_inline))
#define swap16 __builtin_bswap16
#define swap32 __builtin_bswap32

// The kernel's stable ABI (linux/bpf.h, linux/pkt_cls.h). Without headers, all hosts build the same bytes.
struct skb {
    u32 len, pkt_type, mark, queue_mapping, protocol, vlan_present, vlan_tci, vlan_proto, priority;
    u32 ingress_ifindex, ifindex, tc_index, unused[32], gso_size;
};
static void *(*map_lookup)(void *map, const void *key) = (void *)1;
static u64 (*ktime_get_ns)(void) = (void *)5;
static long (*store_bytes)(struct skb *, u32 offset, const void *from, u32 len, u64 flags) = (void *)9;
static long (*l3_csum_replace)(struct skb *, u32 offset, u64 from, u64 to, u64 size) = (void *)10;
static long (*l4_csum_replace)(struct skb *, u32 offset, u64 from, u64 to, u64 flags) = (void *)11;
static long (*tail_call)(struct skb *, void *map, u32 index) = (void *)12;
static long (*redirect)(u32 ifindex, u64 flags) = (void *)23;
static long (*load_bytes)(struct skb *, u32 offset, void *to, u32 len) = (void *)26;
static void *(*ringbuf_reserve)(void *map, u64 size, u64 flags) = (void *)131;
static void (*ringbuf_submit)(void *record, u64 flags) = (void *)132;
static void (*ringbuf_discard)(void *record, u64 flags) = (void *)133;
enum { MAP_HASH = 1, MAP_ARRAY = 2, MAP_PROG_ARRAY = 3, MAP_RINGBUF = 27 };
enum { F_PSEUDO_HDR = 16, F_MARK_MANGLED_0 = 32 };
// TC_ACT_UNSPEC runs the next program. TC_ACT_OK would hide the packet from those of other software.
enum { PASS = -1, DROP = 2 };
enum { PACKET_HOST = 0, LOOPBACK_IFINDEX = 1, ETHERTYPE_IPV4 = 0x0800, ETHERTYPE_IPV6 = 0x86dd, UDP = 17 };

enum { ETHERNET_BYTES = 14, UDP_BYTES = 8, RTP_BYTES = 12 };
// In `tc_index`, so that the egress program skips what the ingress program sends.
enum { RELAYED = 0x564d };
enum { SAMPLE_INTERVAL = 64, PAUSE_MIN_NS = 1000000000 };
enum { RUNNING = 1, STOP_FORMAT, STOP_SEQUENCE, STOP_SAMPLE, STOP_PAUSE, STOP_ROUTE, STOP_LEASE };
// Indexes of `handlers`. The last is followed by one for each further media thread.
enum { RELAY = 0, LEARN = 2, ENQUEUE = 4 };
// Enough for 30 ms of G.711 with SRTP and header extensions, over IPv6.
enum { RECORD_PACKET_BYTES = 340 };

// In network byte order. The key of a stream that we send has no local address and port, which NAT may change.
struct key {
    u64 peer[2], local[2];
    // The SSRC, the peer's port and ours.
    u64 stream;
};

// User space writes a flow to start it. From then on only the ingress program does.
struct flow {
    u64 stream, arrival, started;
    // Indexes of `route_changes`: that of all flows, and that of the destination.
    u32 scopes[2];
    u32 thread, payload_type, payload_bytes_min, payload_bytes_max, prefix, prefix_mask, clock_multiple;
    u32 payload_type_out, sequence_offset, timestamp_offset, ssrc_out, first_sequence, sent_sequence;
    u32 packets, payload_bytes, timestamp, jitter, transit, least_transit;
    // It comes last, so that a flow runs only once the rest is written.
    u32 state;
};

// How the last packet of user space left. Routing, VLANs and source NAT thus need no model.
struct next_hop {
    u32 ssrc, sequence, ifindex, mark, priority;
    u16 padding;
    u8 ethernet[ETHERNET_BYTES];
    // The IP header, and the ports.
    u32 ip[11];
};

// Each media thread renews its own. The times are on the clock of the POP.
struct lease {
    u64 clock_offset, until;
};

// So many more packets of a peer may go to a ring buffer. The next one must pass the firewall.
struct grant {
    u32 thread, packets;
};

struct record {
    u32 length;
    // From the IP header on.
    u8 packet[RECORD_PACKET_BYTES];
};

struct map {
    u32 type, key_size, value_size, max_entries, flags;
};
// The loader sets the sizes.
struct map SECTION("maps") slots = {MAP_HASH, sizeof(struct key), sizeof(u32), 1};
struct map SECTION("maps") flows = {MAP_ARRAY, sizeof(u32), sizeof(struct flow), 1};
struct map SECTION("maps") next_hops = {MAP_ARRAY, sizeof(u32), sizeof(struct next_hop), 1};
struct map SECTION("maps") leases = {MAP_ARRAY, sizeof(u32), sizeof(struct lease), 1};
// When the next hops of a scope may last have changed, on the clock of the POP. routes.rs writes it.
struct map SECTION("maps") route_changes = {MAP_ARRAY, sizeof(u32), sizeof(u64), 1};
// The keys have no SSRC.
struct map SECTION("maps") grants = {MAP_HASH, sizeof(struct key), sizeof(struct grant), 1};
// Each media thread loads this file again, for a ring buffer and a `voxmesh_enqueue` of its own.
struct map SECTION("maps") ring = {MAP_RINGBUF, 0, 0, 1};
// The kernel empties this when the process ends. Before Linux 6.6 the attached programs outlive it.
struct map SECTION("maps") handlers = {MAP_PROG_ARRAY, sizeof(u32), sizeof(u32), 1};

// The IP header is followed by two words of UDP and three of RTP.
struct headers {
    u32 words[10 + 2 + 3];
};
#define IP_WORDS (is_v6 ? 10 : 5)
#define ADDRESS_WORDS (is_v6 ? 4 : 1)
#define SOURCE_WORD (is_v6 ? 2 : 3)
#define UDP_OFFSET (ETHERNET_BYTES + 4 * IP_WORDS)

// Fails unless the packet is UDP without IP options, extension headers or fragments, and long enough for RTP.
INLINE int read_headers(struct skb *skb, struct headers *headers, const int is_v6) {
    const u32 *ip = headers->words;
    if (load_bytes(skb, ETHERNET_BYTES, headers, 4 * IP_WORDS + UDP_BYTES + RTP_BYTES))
        return 0;
    if (is_v6)
        return (u8)(ip[1] >> 16) == UDP;
    return (u8)ip[0] == 0x45 && (u8)(ip[2] >> 8) == UDP && !(ip[1] >> 16 & swap16(0x3fff));
}

INLINE void copy_address(u64 *to, const u32 *from, const int is_v6) {
    to[0] = is_v6 ? from[0] | (u64)from[1] << 32 : from[0];
    to[1] = is_v6 ? from[2] | (u64)from[3] << 32 : 0;
}

// Returns what replacing up to eight words adds to a checksum (RFC 1624). Without CAP_PERFMON, the verifier
// refuses a loop over pointers.
INLINE u64 difference(const u32 *old, const u32 *new, const int count) {
#define WORD(i) (i < count ? (u64)(u32)~old[i] + new[i] : 0)
    return WORD(0) + WORD(1) + WORD(2) + WORD(3) + WORD(4) + WORD(5) + WORD(6) + WORD(7);
}

INLINE u32 fold(u64 sum) {
    sum = (sum & 0xffffffff) + (sum >> 32);
    return (sum & 0xffffffff) + (sum >> 32);
}

INLINE u32 check_packet(struct skb *skb, const struct flow *flow, const u32 *udp, u64 now, const int is_v6) {
    u32 head = swap32(udp[2]);
    u32 udp_bytes = swap16((u16)udp[1]);
    u32 payload_bytes = udp_bytes - UDP_BYTES - RTP_BYTES;
    u16 prefix = 0;
    // An aggregate of GRO has several packets, and a padded frame a tail.
    if (skb->gso_size || skb->len != UDP_OFFSET + udp_bytes || head >> 24 != 0x80
        || (head >> 16 & 0x7f) != flow->payload_type || payload_bytes < flow->payload_bytes_min
        || payload_bytes > flow->payload_bytes_max
        || load_bytes(skb, UDP_OFFSET + UDP_BYTES + RTP_BYTES, &prefix, sizeof prefix)
        || (swap16(prefix) & flow->prefix_mask) != flow->prefix)
        return STOP_FORMAT;
    if ((u16)head != (u16)(flow->first_sequence + flow->packets))
        return STOP_SEQUENCE;
    if (head % SAMPLE_INTERVAL == 0)
        return STOP_SAMPLE;
    return (long long)(now - flow->arrival) >= PAUSE_MIN_NS ? STOP_PAUSE : RUNNING;
}

// The packet that taught the next hop was routed after the flow's start.
INLINE int is_current(const struct flow *flow, const int scope) {
    const u64 *changed = map_lookup(&route_changes, &flow->scopes[scope]);
    return changed && flow->started > *changed;
}

INLINE u32 check_route(struct skb *skb, const struct flow *flow, const struct next_hop *hop) {
    // The stack drops a packet that reaches loopback from another device, because its source is local.
    int is_martian = hop->ifindex == LOOPBACK_IFINDEX && skb->ifindex != LOOPBACK_IFINDEX;
    int has_left = hop->ssrc == flow->ssrc_out && hop->sequence == flow->sent_sequence;
    return has_left && !is_martian && is_current(flow, 0) && is_current(flow, 1) ? RUNNING : STOP_ROUTE;
}

// RFC 3550 A.8, with the arithmetic of `Jitter::add`.
INLINE void count(struct flow *flow, u32 timestamp, u32 payload_bytes, u64 now) {
    u32 transit = (u32)(now * flow->clock_multiple / 125000) - timestamp;
    u32 change = transit - flow->transit;
    u32 size = (int)change < 0 ? -change : change;
    if (size < 8000 * flow->clock_multiple)
        flow->jitter += size - ((flow->jitter + 8) >> 4);
    if ((int)(transit - flow->least_transit) < 0)
        flow->least_transit = transit;
    flow->transit = transit;
    flow->timestamp = timestamp;
    flow->arrival = now;
    flow->payload_bytes += payload_bytes;
    flow->packets++;
}

// The UDP checksum may be unfinished (CHECKSUM_PARTIAL), so the pseudo-header is updated apart from the rest.
INLINE int rewrite(struct skb *skb, const struct flow *flow, const struct next_hop *hop, const u32 *ip,
                   const int is_v6) {
    const u32 *udp = ip + IP_WORDS;
    u32 head = swap32(udp[2]);
    u32 rtp[3] = {
        swap32((head & 0xff800000) | flow->payload_type_out << 16 | (u16)(head + flow->sequence_offset)),
        swap32(swap32(udp[3]) + flow->timestamp_offset),
        swap32(flow->ssrc_out),
    };
    u32 addresses = fold(difference(ip + SOURCE_WORD, hop->ip + SOURCE_WORD, 2 * ADDRESS_WORDS));
    u32 rest = fold(difference(udp, hop->ip + IP_WORDS, 1) + difference(udp + 2, rtp, 3));
    u16 learned_length = is_v6 ? hop->ip[1] : hop->ip[0] >> 16;
    u16 length = swap16((u16)(skb->len - (is_v6 ? UDP_OFFSET : ETHERNET_BYTES)));
    if (l4_csum_replace(skb, UDP_OFFSET + 6, 0, addresses, F_PSEUDO_HDR | F_MARK_MANGLED_0)
        || l4_csum_replace(skb, UDP_OFFSET + 6, 0, rest, F_MARK_MANGLED_0)
        || store_bytes(skb, 0, hop->ethernet, UDP_OFFSET + 4, 0)
        || store_bytes(skb, UDP_OFFSET + UDP_BYTES, rtp, RTP_BYTES, 0))
        return 0;
    if (length == learned_length)
        return 1;
    if (!is_v6 && l3_csum_replace(skb, ETHERNET_BYTES + 10, learned_length, length, 2))
        return 0;
    return !store_bytes(skb, ETHERNET_BYTES + (is_v6 ? 4 : 2), &length, 2, 0);
}

INLINE int hand_over(struct skb *skb, const struct key *key) {
    struct grant *grant = map_lookup(&grants, key);
    u32 packets = grant ? grant->packets : 0;
    if (!packets)
        return PASS;
    grant->packets = packets - 1;
    if (skb->gso_size || skb->len - ETHERNET_BYTES > RECORD_PACKET_BYTES)
        // Those that follow go to the socket too, so that none overtakes it.
        grant->packets = 0;
    else
        tail_call(skb, &handlers, ENQUEUE + grant->thread);
    return PASS;
}

INLINE int relay(struct skb *skb, const int is_v6) {
    struct headers headers = {};
    if (skb->pkt_type != PACKET_HOST || !read_headers(skb, &headers, is_v6))
        return PASS;
    const u32 *ip = headers.words, *udp = ip + IP_WORDS;
    struct key key;
    copy_address(key.peer, ip + SOURCE_WORD, is_v6);
    copy_address(key.local, ip + SOURCE_WORD + ADDRESS_WORDS, is_v6);
    key.stream = udp[4] | (u64)udp[0] << 32;
    u32 *found = map_lookup(&slots, &key);
    if (!found) {
        key.stream = (u64)udp[0] << 32;
        return hand_over(skb, &key);
    }
    // The entry of a hash map can be reused while it is read, so the flow repeats the stream.
    u32 slot = *found;
    struct flow *flow = map_lookup(&flows, &slot);
    struct next_hop *hop = map_lookup(&next_hops, &slot);
    if (!flow || !hop || flow->state != RUNNING || flow->stream != key.stream)
        return PASS;
    struct lease *lease = map_lookup(&leases, &flow->thread);
    if (!lease)
        return PASS;
    u64 now = ktime_get_ns() + lease->clock_offset;
    u32 state = now > lease->until ? STOP_LEASE : check_packet(skb, flow, udp, now, is_v6);
    if (state == RUNNING)
        state = check_route(skb, flow, hop);
    if (state != RUNNING) {
        flow->state = state;
        return PASS;
    }
    count(flow, swap32(udp[3]), skb->len - UDP_OFFSET - UDP_BYTES - RTP_BYTES, now);
    // This fails only without memory, and the packet may be half rewritten.
    if (!rewrite(skb, flow, hop, ip, is_v6))
        return DROP;
    skb->mark = hop->mark;
    skb->priority = hop->priority;
    skb->tc_index = RELAYED;
    return redirect(hop->ifindex, 0);
}

INLINE int learn(struct skb *skb, const int is_v6) {
    struct headers headers = {};
    if (skb->tc_index == RELAYED || !read_headers(skb, &headers, is_v6))
        return PASS;
    const u32 *ip = headers.words, *udp = ip + IP_WORDS;
    struct key key;
    copy_address(key.peer, ip + SOURCE_WORD + ADDRESS_WORDS, is_v6);
    key.local[0] = key.local[1] = 0;
    key.stream = udp[4] | (u64)(udp[0] >> 16) << 32;
    u32 *found = map_lookup(&slots, &key);
    if (!found)
        return PASS;
    u32 slot = *found;
    struct next_hop *hop = map_lookup(&next_hops, &slot);
    if (!hop || load_bytes(skb, 0, hop->ethernet, UDP_OFFSET + 4))
        return PASS;
    hop->ifindex = skb->ifindex;
    hop->mark = skb->mark;
    hop->priority = skb->priority;
    hop->ssrc = swap32(udp[4]);
    // The flow waits for this, so it is written last.
    asm volatile("" ::: "memory");
    hop->sequence = (u16)swap32(udp[2]);
    return PASS;
}

// A tagged packet is seen again, without its tag, on the VLAN's device.
INLINE int dispatch(struct skb *skb, const u32 first) {
    if (skb->vlan_present)
        return PASS;
    if (skb->protocol == swap16(ETHERTYPE_IPV4))
        tail_call(skb, &handlers, first);
    else if (skb->protocol == swap16(ETHERTYPE_IPV6))
        tail_call(skb, &handlers, first + 1);
    return PASS;
}

SECTION("classifier/ingress") int voxmesh_ingress(struct skb *skb) { return dispatch(skb, RELAY); }
SECTION("classifier/egress") int voxmesh_egress(struct skb *skb) { return dispatch(skb, LEARN); }
SECTION("classifier/relay4") int voxmesh_relay4(struct skb *skb) { return relay(skb, 0); }
SECTION("classifier/relay6") int voxmesh_relay6(struct skb *skb) { return relay(skb, 1); }
SECTION("classifier/learn4") int voxmesh_learn4(struct skb *skb) { return learn(skb, 0); }
SECTION("classifier/learn6") int voxmesh_learn6(struct skb *skb) { return learn(skb, 1); }

SECTION("classifier/enqueue") int voxmesh_enqueue(struct skb *skb) {
    u64 length = skb->len - ETHERNET_BYTES;
    // The compiler would merge the two comparisons, and the verifier would learn no bounds from them.
    asm volatile("" : "+r"(length));
    if (length > RECORD_PACKET_BYTES)
        return PASS;
    asm volatile("" : "+r"(length));
    struct record *record = length < UDP_BYTES ? 0 : ringbuf_reserve(&ring, sizeof *record, 0);
    // While the ring buffer is full, the socket takes the packets.
    if (!record)
        return PASS;
    record->length = length;
    if (load_bytes(skb, ETHERNET_BYTES, record->packet, length)) {
        ringbuf_discard(record, 0);
        return PASS;
    }
    ringbuf_submit(record, 0);
    // tcx has no TC_ACT_STOLEN.
    return DROP;
}

char SECTION("license") _license[] = "Apache-2.0";
