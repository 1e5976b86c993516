/**
 * The limits that several directories share, with assertions below on how they relate. Each name says its unit. A limit
 * that one directory needs is beside its use.
 */
import { invariant } from "./invariant.ts";

const KIB = 1024;
const MIB = 1024 * KIB;

/**
 * Maximum size of a manifest. By distribution-spec, "Pushing Manifests", at least 4 MB must be accepted; containerd
 * reads no more than 4 MiB.
 */
export const MANIFEST_BYTES_MAX = 4 * MIB;
/** Manifests up to this size travel inside the op that announces them; larger ones are fetched by digest. */
export const MANIFEST_INLINE_BYTES_MAX = 32 * KIB;
/** Limit on config, layers and children together. A 4 MiB manifest could otherwise name 200,000 empty layers. */
export const MANIFEST_DESCRIPTORS_MAX = 10_000;
export const MANIFEST_JSON_DEPTH_MAX = 32;
/** Maximum number of values in a manifest. Four mebibytes of `{},` would take 250 MiB and most of a second to parse. */
export const MANIFEST_JSON_VALUES_MAX = 20 * MANIFEST_DESCRIPTORS_MAX;
/**
 * Maximum number of different fields in a new manifest, annotations included. A new field name costs ten times as much
 * to parse as a repeated one, and a stored manifest is parsed again and again.
 */
export const MANIFEST_JSON_FIELDS_MAX = 10_000;
/** Maximum size of the manifests that one index names, together: the single writer has to read them. */
export const INDEX_CHILDREN_BYTES_MAX = 16 * MIB;
export const INDEX_DEPTH_MAX = 8;
/**
 * Maximum length of a media type. By RFC 6838, section 4.2, it consists of two names of at most 127 characters and a
 * slash.
 */
export const MEDIA_TYPE_LENGTH_MAX = 255;
/**
 * Maximum number of errors in one response: a person reads them, and a small request must not cause a large response.
 */
export const ERRORS_LISTED_MAX = 20;

/**
 * Maximum length of a repository name, as in the CNCF reference library. Clients apply the same number to host and name
 * together.
 */
export const REPOSITORY_NAME_LENGTH_MAX = 255;
export const TAG_LENGTH_MAX = 128;
/** distribution-spec asks for at least ten `tag` parameters on one manifest push. */
export const TAG_PARAMETERS_MAX = 64;
export const REQUEST_TARGET_LENGTH_MAX = 8 * KIB;
/** Maximum size of request headers: 16 KiB, plus a `Range` with `RANGES_PER_REQUEST_MAX` twelve-digit ranges. */
export const HEADER_BYTES_MAX = (16 + 26) * KIB;
export const HEADERS_MAX = 100;
/** Connections of the registry's listener. Each costs some ten KiB and a file handle. */
export const CONNECTIONS_MAX = 16_384;
/** Connections from one address. A proxy in front of the node is one address, and so is a cluster behind NAT. */
export const CONNECTIONS_PER_CLIENT_MAX = 8_192;
/** The ops listener has limits of its own, because monitoring must get in however many clients are connected. */
export const OPS_CONNECTIONS_MAX = 1_024;

export const PAGE_ENTRIES_DEFAULT = 100;
export const PAGE_ENTRIES_MAX = 1_000;
/** Maximum size of a page of referrers; oras and containerd read no more. */
export const REFERRERS_PAGE_BYTES_MAX = 4 * MIB;
/** Bytes of filtered-out referrers that one page may skip. Then the page ends, even if it is empty. */
export const REFERRERS_SKIPPED_BYTES_MAX = 4 * REFERRERS_PAGE_BYTES_MAX;

/** Memory for buffering incoming manifests and unsent responses: sixteen of the largest. */
export const BUFFERED_BYTES_MAX = 16 * MANIFEST_BYTES_MAX;
/** Buffers up to this size do not count against that limit, and are never evicted. */
export const BUFFERED_SMALL_BYTES = 16 * KIB;

/** Maximum size of a request body of the management API. */
export const API_BODY_BYTES_MAX = MIB;
export const API_BODY_VALUES_MAX = 10_000;

export const UPLOAD_SESSIONS_MAX = 10_000;
/** Upload sessions per address, so that a client that abandons them cannot use up all slots. */
export const UPLOAD_SESSIONS_PER_CLIENT_MAX = 5_000;
/** How long an upload session may be idle before it is removed. A day is enough for the slowest push to resume. */
export const UPLOAD_IDLE_MS_MAX = 24 * 60 * 60 * 1000;
/**
 * How long an empty upload session may be idle before it is removed. Clients create one with each push to
 * check their permissions, and never come back to it.
 */
export const UPLOAD_EMPTY_IDLE_MS_MAX = 60 * 60 * 1000;
/** Maximum staleness of a session's persisted last-use time. Costs one fsync per session per hour. */
export const UPLOAD_TOUCH_MS = 60 * 60 * 1000;
/** Idle time after which an upload, or a push without its manifest, may be removed to free disk space. */
export const UPLOAD_ABANDONED_MS = 60 * 1000;
export const UPLOAD_SWEEP_MS = 10 * 60 * 1000;
/** Requests that may wait for one session. Normal clients send one at a time. */
export const UPLOAD_WAITERS_MAX = 8;
export const UPLOAD_RETRY_AFTER_SECONDS = 60;
/**
 * Free space that must be left for an upload to begin, so that the metadata store can always finish what it has begun.
 */
export const UPLOAD_FREE_BYTES_MIN = 256 * MIB;
export const DISK_FULL_RETRY_AFTER_SECONDS = 60;
/** Disk space that the node reserves in files, and releases on a full disk to finish writes in progress. */
export const RESERVE_BYTES = 64 * MIB;
export const RESERVE_PARTS = 8;
/** Reserve files released only for deletes and GC, because the process that filled the disk may use up the rest. */
export const RESERVE_PARTS_FOR_DELETES = 3;
/** Free space required, beyond its own size, to commit a metadata batch: LevelDB also writes in the background. */
export const COMMIT_SPACE_BYTES = 8 * MIB;
/**
 * Free space required beyond a journal checkpoint's size, for concurrent batches. With less,
 * the checkpoint is aborted.
 */
export const CHECKPOINT_HEADROOM_BYTES = 2 * COMMIT_SPACE_BYTES;
/** Free inodes below which a file system counts as full: a batch may have to create a file, and LevelDB three. */
export const FREE_FILES_MIN = 4;
/** Bytes that a node writes before it reads the free space again. */
export const UPLOAD_SPACE_CHECK_BYTES = 16 * MIB;
/** Size of a slot, the buffer that passes an upload's bytes to a writer thread. */
export const UPLOAD_SLOT_BYTES = MIB;
/** Slots of one upload that may wait for its writing thread; when all do, the client has to wait. */
export const UPLOAD_SLOTS_EACH_MAX = 6;
/** Slots of all uploads together. */
export const UPLOAD_SLOTS_MAX = 16;
/** Podman asks for up to this many parts of a zstd:chunked layer. */
export const RANGES_PER_REQUEST_MAX = 1_024;

/**
 * Idle timeout for request and response bodies. There is no total timeout, because 2 GB over a slow link is legitimate.
 */
export const BODY_IDLE_MS_MAX = 60_000;
/**
 * From the last byte of a `/v2` request to its response headers. containerd 2.4 waits 30 s for them.
 * Source: containerd, core/remotes/docker/registry.go.
 */
export const RESPONSE_DEADLINE_MS = 25_000;
/** For that deadline, a commit, a verification or a transfer is making progress this long after its latest byte. */
export const PROGRESS_TTL_MS = 15_000;
/**
 * How much of a refused request's body is read before its connection is closed, so that the client gets to see the
 * refusal.
 */
export const DRAIN_BYTES_MAX = 16 * MIB;
export const DRAIN_MS_MAX = 2_000;
/** How long a stopping node waits for writes whose clients have disconnected. */
export const STOP_GRACE_MS_MAX = 20_000;
/** The longest `shutdownGrace`. */
export const SHUTDOWN_GRACE_MS_MAX = 24 * 60 * 60 * 1000;
export const HEADERS_TIMEOUT_MS = 15_000;
export const KEEP_ALIVE_MS = 75_000;
/**
 * A proxy must be the one that closes an idle connection, or a request that it sends at that moment fails. Google's
 * Application Load Balancers keep theirs for a fixed 600 s, and their manual recommends this value.
 */
export const KEEP_ALIVE_BEHIND_PROXY_MS = 620_000;

export const BLOB_READ_CHUNK_BYTES = 256 * KIB;

/** Cache of manifests that were pulled lately, with their bytes. */
export const MANIFEST_MEMORY_BYTES_MAX = 32 * MIB;
/**
 * Maximum size of a small blob, which is cached when it is first read, and of a medium one, which is cached when it is
 * read again.
 */
export const SMALL_BLOB_BYTES_MAX = 64 * KIB;
export const MEDIUM_BLOB_BYTES_MAX = MIB;
/** Maximum size of a file that is hashed before its first byte is sent, in a few milliseconds. */
export const HASHED_FIRST_BYTES_MAX = 4 * MIB;
/**
 * Maximum size of blobs that are stored as rows of the metadata store, durable in the batch that names them: nearly
 * every config and attestation. Compactions of the store and checkpoints of the journal copy such rows, which would
 * cost more than it saves for larger blobs.
 */
export const BLOB_INLINE_BYTES_MAX = 16 * KIB;
/**
 * Copies of an inline blob on the disk: in the journal, in the store's log and in its tables, until the first two are
 * truncated.
 */
export const BLOB_INLINE_COPIES = 3;
/** Cache of the bytes of blobs that were read lately. */
export const BLOB_MEMORY_BYTES_MAX = 64 * MIB;

/**
 * Versions of the protocol between nodes that this one speaks; two nodes need one in common. The minimum is that of the
 * last release. The maximum rises with the first policy key added since: see `policy/added-keys.ts`.
 */
export const PROTOCOL_VERSION_MIN = 9;
export const PROTOCOL_VERSION_MAX = 10;

/** How long a handshake or a search for holders still accepts an answer, after its caller has stopped waiting. */
export const LATE_ANSWER_MS_MAX = 15_000;

export const OFFERS_PER_CALL_MAX = 1_000;
/** How long after its commit an upload is still streamed to other regions. Pulls there wait meanwhile. */
export const UPLOAD_TAIL_MS = 2_000;
/** The same for a copy that a write concern may wait for. */
export const PACED_UPLOAD_TAIL_MS = 15_000;
/** Under a write concern, an upload above this size is slowed to its copies. Smaller ones wait for nothing. */
export const PACED_BYTES_MIN = 8 * MIB;
/** No upload is slowed below this rate, so that no proxy or forwarding node takes its connection for stalled. */
export const UPLOAD_PACED_BYTES_PER_SECOND_MIN = 128 * 1024;
/**
 * Maximum size of a gRPC message. The default of grpc-js, 4 MiB, has no room for the largest manifest and its envelope.
 */
export const RPC_MESSAGE_BYTES_MAX = 8 * MIB;
/** Memory for the requests of all callers of the peer listener together. */
export const RPC_REQUESTS_BYTES_MAX = 64 * MIB;
/** Time after which an unused connection of a pool is closed. After packet loss a new one is faster than an old one. */
export const POOL_IDLE_MS = 5_000;
/** How long the new connection that then replaces one to a peer waits for a request. */
export const POOL_WARM_MS = 60_000;
export const RPC_BLOB_CHUNK_BYTES = 256 * KIB;
/**
 * Size of the pieces in which a peer is sent manifests that are too large for their op: at 3 KB/s one arrives every 3
 * s, which shows progress.
 */
export const MANIFEST_PIECE_BYTES = 8 * KIB;
/** A batch on the op stream is closed at this size, or when nothing more is waiting. */
export const OP_BATCH_BYTES_MAX = 64 * KIB;
export const OP_BATCH_OPS_MAX = 1_000;
/** Flow control of the op stream: a publisher's initial credit, and the most that a subscriber allows in flight. */
export const OP_CREDIT_BYTES = MIB;
/**
 * Changes that one node may make for its clients: as a rate in the long run, and in one burst. Each goes to every node.
 * A retry loop reaches the rate within minutes; importing a hundred thousand tags, two changes each, stays within the
 * burst.
 */
export const CHANGES_PER_SECOND_MAX = 2_000;
export const CHANGES_BURST_MAX = 200_000;
/**
 * Per-origin rate and burst of received changes, above which the receiver applies backpressure. They leave headroom
 * over the origin's own limit, and let a node that was offline read an entire op log unthrottled.
 */
export const RECEIVED_CHANGES_PER_SECOND = 8_000;
export const RECEIVED_CHANGES_BURST = 400_000;
/**
 * HTTP/2 flow-control window of a client that pulls: bandwidth × round trip. Measured, 16 MiB allow 612 Mbit/s at 100
 * ms.
 */
export const RPC_WINDOW_BYTES = 16 * MIB;

/**
 * Size at which a segment of the journal is full and a new one begins. After a crash, the last one or two are replayed.
 */
export const JOURNAL_SEGMENT_BYTES = 16 * MIB;
/**
 * A segment may be this many times larger while its batches average `JOURNAL_BULK_BATCH_BYTES`, as in a catch-up, and
 * the disk is far from full. Each segment ends in a flush, after which LevelDB rewrites tens of megabytes of a large
 * store, however little was flushed.
 */
export const JOURNAL_BULK_FACTOR = 3;
export const JOURNAL_BULK_BATCH_BYTES = 256 * KIB;
/**
 * Minimum size of the journal's batches before a checkpoint replaces them. They must also be as long as the last
 * checkpoint, and `JOURNAL_OUTDATED_PERCENT` must hold.
 */
export const JOURNAL_CHECKPOINT_BYTES_MIN = 64 * MIB;
/** Share of the journal that later batches must have replaced before a checkpoint is worth writing. */
export const JOURNAL_OUTDATED_PERCENT = 50;
/** How long after a start the journal and the counters are checked; from then on once a day. */
export const METADATA_CHECK_START_MS = 10 * 60 * 1000;
export const METADATA_CHECK_MS = 24 * 60 * 60 * 1000;
/** How long after a start the checksums of all tables are verified; from then on once a day. */
export const TABLES_WATCH_START_MS = 10 * 1000;
export const TABLES_WATCH_MS = 24 * 60 * 60 * 1000;
/**
 * How long a blob counts as verified. After that it is hashed again when it is served; the scrubber visits every blob
 * within the same time.
 */
export const BLOB_VERIFIED_MS_MAX = 30 * 24 * 60 * 60 * 1000;
/**
 * Interval between the starts of two scrubber rounds. It leaves a slow round five days within `BLOB_VERIFIED_MS_MAX`.
 */
export const SCRUB_ROUND_MS = 25 * 24 * 60 * 60 * 1000;
/** A scrubber timer that fires this late means that the machine is busy. The scrubber then backs off. */
export const SCRUB_LATE_MS = 50;
export const SCRUB_BACKOFF_MS = 250;
/** Transactions that may share one synced batch. */
export const TRANSACTIONS_PER_COMMIT_MAX = 256;
/** Minimum ops logged per origin, for cheap catch-up. A node that is further behind gets current registers instead. */
export const OP_LOG_OPS_MAX = 20_000;
export const TAG_HISTORY_MOVES_MAX = 50;

/** How far ahead of a node's own clock a timestamp may be for the node to adopt it. */
export const CLOCK_AHEAD_MS_MAX = 500;
/** A hybrid clock that is further ahead steps back. Up to this it waits, so that small corrections reorder no writes. */
export const HLC_AHEAD_MS_MAX = 5_000;

/** A node refuses writes while its clock differs from the cluster's median by more than this. */
export const CLOCK_OFFSET_REFUSED_MS = 500;
/**
 * 2025-01-01, which predates Meridian. A clock that shows an earlier time was never set, as on a machine without
 * a battery.
 */
export const CLOCK_EARLIEST_MS = 1_735_689_600_000;

/**
 * Maximum number of changes that are kept although this version can't apply them. A batch with more is refused, and its
 * origin waits.
 */
export const UNAPPLIED_MAX = 10_000;

/** Maximum length of a causal token, which travels in a header of the response to every write. */
export const CAUSAL_TOKEN_LENGTH_MAX = 2 * KIB;
/**
 * Maximum number of dots in a causal token. A push writes a manifest and its tags, and another origin may already have
 * written any of them to the same effect.
 */
export const CAUSAL_TOKEN_DOTS_MAX: number = TAG_PARAMETERS_MAX + 2;

export const PEERS_MAX = 300;
/** Default and maximum of `peers.maxConnections`: the connections for blobs to one peer, or to an edge's hub. */
export const POOL_CONNECTIONS_DEFAULT = 16;
export const POOL_CONNECTIONS_MAX = 64;
/**
 * Connections to the peer listener: four per peer, doubled for reconnects, plus some for probes. Pools use the rest.
 */
export const PEER_CONNECTIONS_MAX = 2 * 4 * PEERS_MAX + 64;
/** Members that are remembered, including those that left or were evicted, because stale gossip may still name them. */
export const MEMBERS_MAX = 1_024;
/** Maximum number of accusers (nodes whose probes failed) in a suspicion. Accusers from two regions suffice. */
export const MEMBER_ACCUSERS_MAX = 8;
export const MEMBER_FEATURES_MAX = 32;
export const MEMBER_LABEL_LENGTH_MAX = 63;
/** Maximum length of an advertised URL or `host:port`. */
export const MEMBER_ADDRESS_LENGTH_MAX = 512;
/** Maximum number of blobs that a node queues to take over from a leaving node. */
export const HANDOVER_QUEUE_MAX = 10_000;
/** Membership updates that are piggybacked on one probe, acknowledgement or push. */
export const UPDATES_PER_MESSAGE_MAX = 6;
/**
 * Maximum number of origins in a version vector. Each data directory that ever wrote is one, for ever. With their hash
 * chains this many fill 6 MiB of a message.
 */
export const VECTOR_ORIGINS_MAX = 100_000;
/** Ranges that one vector in a message may name: about 1.5 MiB, in messages of 8 MiB. */
export const VECTOR_RANGES_SENT_MAX = 250_000;
/**
 * Nearest peers that are asked before a miss becomes a 404. Peers of the own region are asked as well, up to
 * `HOLDERS_QUERIED_MAX` in all.
 */
export const MISS_PROBE_PEERS = 2;
export const MISS_PROBE_TIMEOUT_MS = 2_000;
/** How long a read waits for the writes in its causal token (`Meridian-Min-Version`). */
export const VERSION_WAIT_MS_MAX = 2_000;
export const VERSION_RETRY_AFTER_SECONDS = 1;
/**
 * How many nodes a read is forwarded to, in sequence, if this one is behind the caller's version, and the timeout for
 * each. That node may have to wait for the version too.
 */
export const READ_FORWARDS_MAX = 2;
export const READ_FORWARD_MS_MAX = 5_000;
/** Maximum size of a forwarded response: a manifest, or a page of any list. */
export const FORWARDED_READ_BYTES_MAX = 8 * MIB;
/** Anti-entropy hashes repositories into this many lanes (buckets), each with a checksum that two nodes compare. */
export const ANTI_ENTROPY_LANES = 4_096;
export const ANTI_ENTROPY_LANES_PER_GROUP = 64;
export const ANTI_ENTROPY_GROUPS = ANTI_ENTROPY_LANES / ANTI_ENTROPY_LANES_PER_GROUP;
/** Interval between anti-entropy rounds, each with a random peer. */
export const ANTI_ENTROPY_PERIOD_MS = 60_000;
/**
 * Registers read between two pauses while the sums are computed. A million take about half a minute. A request
 * may wait for one step, about a millisecond, on each store access.
 */
export const ANTI_ENTROPY_SCAN_STEP = 100;
export const ANTI_ENTROPY_SCAN_PAUSE_MS = 2;
/** Timeout of one comparison, which takes two round trips. */
export const ANTI_ENTROPY_TIMEOUT_MS = 5_000;
/** Registers of one lane whose fingerprints one request may name: 16 bytes each, in one message. */
export const LANE_REGISTERS_MAX = 250_000;
/** Maximum number of differing registers that the response to a verification names. */
export const VERIFY_DIFFERENCES_MAX = 100;
export const VERIFY_TIMEOUT_MS_DEFAULT = 10_000;
export const VERIFY_TIMEOUT_MS_MAX = 5 * 60 * 1000;

/** How long nodes pin an image after `meridian wait`, for the deployment that follows. */
export const WAIT_LEASE_MS = 15 * 60 * 1000;
/** How long after a node's crash every image counts as pulled, for rules with a longer `keepPulledFor`. */
export const CRASH_PAUSE_MS = 60 * 60 * 1000;

/** The smallest parts of an upload to a bucket: of a complete blob, and of one that still arrives (the least that S3 allows). */
export const S3_PART_BYTES_MIN = 16 * MIB;
export const S3_STREAMED_PART_BYTES_MIN = 5 * MIB;

/** Digests that one request between nodes may name. */
export const DIGESTS_PER_CALL_MAX = 1_000;
export const HOLDERS_LISTED_MAX = 16;
/** Background copies up to this size are batched. A few streams of larger blobs saturate a high-latency link. */
export const BATCHED_BLOB_BYTES_MAX = 4 * MIB;
export const BATCH_BLOBS_MAX = 256;
export const UNAVAILABLE_RETRY_AFTER_SECONDS = 5;

/** Peers that one holder search queries in parallel. It tries the next nearest only if none has the blob. */
export const HOLDERS_QUERIED_MAX = 16;
export const HOLDER_SEARCH_TIMEOUT_MS = 2_000;
/** Stall timeout for the last remaining holder. One chunk takes this long at 11 KB/s. */
export const BLOB_FETCH_LAST_STALL_MS = 25_000;
/** Maximum consecutive rounds over all holders without progress. */
export const BLOB_FETCH_ROUNDS_MAX = 7;
/** Pause before all holders are tried for the second time; twice as long before each further round. */
export const BLOB_FETCH_PAUSE_MS = 250;

export const NODE_NAME_LENGTH_MAX = 63;
export const ACTOR_LENGTH_MAX = 128;

// A manifest travels inside one replication message, with room for its envelope.
invariant(MANIFEST_BYTES_MAX + 64 * KIB <= RPC_MESSAGE_BYTES_MAX, "a manifest fits in a message");
invariant(MANIFEST_INLINE_BYTES_MAX < OP_BATCH_BYTES_MAX, "an op with its manifest fits in a batch");
invariant(RECEIVED_CHANGES_PER_SECOND > CHANGES_PER_SECOND_MAX, "an origin that keeps its limit is never slowed");
invariant(RECEIVED_CHANGES_BURST >= OP_LOG_OPS_MAX, "nor is one whose log was not read for a while");
invariant(RPC_REQUESTS_BYTES_MAX >= 4 * RPC_MESSAGE_BYTES_MAX, "the largest request has room beside others");
invariant(RPC_BLOB_CHUNK_BYTES < RPC_MESSAGE_BYTES_MAX, "a blob chunk fits in a message");
// A fetch must report that no holder is left before its reader times out.
invariant(
  BLOB_FETCH_PAUSE_MS * 2 ** (BLOB_FETCH_ROUNDS_MAX - 1) +
    HOLDER_SEARCH_TIMEOUT_MS * BLOB_FETCH_ROUNDS_MAX +
    BLOB_FETCH_LAST_STALL_MS <
    BODY_IDLE_MS_MAX,
  "a fetch without a holder ends before its readers do",
);
invariant(
  RESERVE_PARTS - RESERVE_PARTS_FOR_DELETES > FREE_FILES_MIN,
  "a reserve that is given up leaves as many names as a batch needs",
);
invariant(COMMIT_SPACE_BYTES < RESERVE_BYTES, "a reserve that is given up makes room for batches");
invariant(
  4 * JOURNAL_BULK_FACTOR * JOURNAL_SEGMENT_BYTES < UPLOAD_FREE_BYTES_MIN,
  "a disk that takes uploads has room to replay two long segments, and for their tables",
);
invariant(RESERVE_BYTES < UPLOAD_FREE_BYTES_MIN, "uploads end before the reserve is needed");
invariant(READ_FORWARD_MS_MAX > 2 * VERSION_WAIT_MS_MAX, "a node that is asked to answer has the time to wait itself");
invariant(FORWARDED_READ_BYTES_MAX >= 2 * REFERRERS_PAGE_BYTES_MAX, "whatever a read answers can be passed on");
invariant(Number.isInteger(ANTI_ENTROPY_GROUPS), "every audit lane belongs to one group");
invariant(LANE_REGISTERS_MAX * 16 < RPC_MESSAGE_BYTES_MAX, "the fingerprints of a lane fit in a message");
invariant(MANIFEST_BYTES_MAX * 2 < MANIFEST_MEMORY_BYTES_MAX, "the largest manifest does not push out all others");
invariant(MEDIUM_BLOB_BYTES_MAX * 8 < BLOB_MEMORY_BYTES_MAX, "a blob of medium size does not push out all others");
invariant(PEERS_MAX < MEMBERS_MAX, "there is room to remember who left");
invariant(BLOB_INLINE_BYTES_MAX <= SMALL_BLOB_BYTES_MAX, "an inline blob is answered from memory");
invariant(
  TRANSACTIONS_PER_COMMIT_MAX * BLOB_INLINE_BYTES_MAX * BLOB_INLINE_COPIES < UPLOAD_FREE_BYTES_MIN,
  "a batch of inline blobs fits in the reserve",
);
invariant(UPLOAD_SLOTS_EACH_MAX * 2 < UPLOAD_SLOTS_MAX, "one upload leaves room for others");
invariant(BATCHED_BLOB_BYTES_MAX <= HASHED_FIRST_BYTES_MAX, "a corrupt blob breaks off no batch");
invariant(SCRUB_ROUND_MS < BLOB_VERIFIED_MS_MAX, "the scrubber comes round before a blob counts as unverified");
invariant(PAGE_ENTRIES_DEFAULT <= PAGE_ENTRIES_MAX, "the default page is within the largest");
// A dot takes at most 16 bytes of a token; format, count and checksum another 6; base64 four characters for three
// bytes.
invariant(((CAUSAL_TOKEN_DOTS_MAX * 16 + 6) * 4) / 3 <= CAUSAL_TOKEN_LENGTH_MAX, "the longest token fits its limit");
invariant(CONNECTIONS_PER_CLIENT_MAX < CONNECTIONS_MAX, "one client leaves connections for the others");
invariant(UPLOAD_SESSIONS_PER_CLIENT_MAX < UPLOAD_SESSIONS_MAX, "one client leaves uploads for the others");
invariant(UPLOAD_TOUCH_MS < UPLOAD_IDLE_MS_MAX, "a session in use is not idle after a restart");
invariant(UPLOAD_SWEEP_MS < UPLOAD_EMPTY_IDLE_MS_MAX, "sessions are swept more often than they expire");
