// What happens when memory is short. MemoryMonitor measures, and this file decides: it has the
// levels of pressure, and every share of the limit. Sizes are in bytes, and the functions are
// thread-safe. See also docs/reference/memory.md.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>

#include "skiff/lib/base/memory.hpp"

namespace skiff {

// How much of the limit the process uses. What a level does, the higher ones do too. A write serves
// the namespace of its object, and a PersistentVolume that of its claim. What nodes and servers
// write outside the users' namespaces serves the cluster (registry/write/memory_admission.cpp).
enum class Pressure : std::uint8_t { normal, elevated, high, severe, critical, exhausted };

struct PressureLevel {
  Pressure pressure;
  std::size_t numerator, denominator;  // it begins above this fraction of the limit
};

inline constexpr auto kPressureLevels = std::to_array<PressureLevel>({
    // `skiff status` warns.
    {Pressure::elevated, 2, 3},
    // New objects get status 429, unless they serve a small namespace or the cluster itself. So do
    // updates that grow an object beyond 16 KiB by more than 1 KiB. The namespaces with the most
    // Events lose their oldest. Slow readers of large responses and slow watches are disconnected.
    // Lists of converted objects or old revisions come in pages of 2 to 4 MiB, or get status 429
    // without `limit`.
    {Pressure::high, 3, 4},
    // A namespace that is not small accepts only the updates that keep its workloads running or end
    // them.
    {Pressure::severe, 13, 16},
    // Small namespaces accept no new objects either. A user gets status 429 beyond 64 streams, 64
    // watches or 16 other requests; nodes and the control plane are exempt. The history and state
    // exports get status 429, and so do requests with a step that needs more than 512 KiB. Nothing
    // may borrow beyond its share any more.
    {Pressure::critical, 7, 8},
    // Requests over 32 KiB get status 429.
    {Pressure::exhausted, 15, 16},
});

Pressure memory_pressure();

// How much of the limit is still available when `level` begins.
std::size_t memory_left_at(Pressure level);

// memory_policy.cpp checks at compile time that the shares of each pool fit. Shares are not set
// aside: stored objects use the same memory, and the levels above act when all together take too
// much.
enum class MemoryPool : std::uint8_t {
  process,          // together at most the limit
  userspace_proxy,  // together at most Use::service_rules, which that proxy does not need
  objects,          // stored objects: together less than what Pressure::high allows for all
  files,            // outside the process: together at most what Pressure::high leaves
  each,             // for each request or tenant: none is more than what Pressure::high leaves
};

// In the order of kMemoryShares, which describes them.
enum class Use : std::uint8_t {
  request_buffers,
  connections,
  anonymous_buffers,
  anonymous_connections,
  proxied_responses,
  tls_identities,
  recent_events,
  waiting_commits,
  raft_lagging_entries,
  raft_received_snapshot,
  service_rules,
  policy_rules,
  streams,
  starting_containers,
  image_configs,
  ingress_tunnels,
  userspace_connections,
  userspace_flows,
  events,
  finished_pods,
  unscheduled_pods,
  small_namespace,
  unused_values,
  paged_out_jobs,
  pod_files,
  write_step,
  response_step,
  list_page,
  export_page,
  watch_backlog,
  relayed_streams,
  raft_queue,
  container_environment,
  image_document,
  ingress_config,
};

struct MemoryShare {
  Use use;
  MemoryPool pool;
  std::size_t share;  // 8: an eighth of the limit
  // A larger part, likewise, that applies instead until Pressure::critical. For what is held only
  // briefly, or can be given up without loss.
  std::size_t borrows = share;
  // Whatever the limit is.
  std::size_t min_mib = 0;
  std::size_t max_mib = SIZE_MAX;
};

inline constexpr auto kMemoryShares = std::to_array<MemoryShare>({
    // Request bodies and unsent responses of authenticated clients; a JSON list counts as 4 MiB at
    // most.
    // Beyond it: Requests over 32 KiB get status 429, and connections that have held their buffers
    // for 2 seconds are closed.
    {.use = Use::request_buffers, .pool = MemoryPool::process, .share = 8},
    // Open connections and running requests of authenticated clients, such as watches.
    // Beyond it: The excess counts as their request bodies, and idle connections are closed.
    {.use = Use::connections, .pool = MemoryPool::process, .share = 8},
    // Request headers, bodies and unsent responses of anonymous clients; 32 MiB at most, or 64 MiB
    // in the Ingress proxy.
    // Beyond it: The largest and longest idle connections are closed, and new requests may get
    // status 429.
    {.use = Use::anonymous_buffers, .pool = MemoryPool::process, .share = 64, .borrows = 8},
    // Anonymous connections and their running requests, at about 25 KiB for an idle TLS connection.
    // Beyond it: The longest idle connections are closed.
    {.use = Use::anonymous_connections, .pool = MemoryPool::process, .share = 64, .borrows = 16},
    // Buffered responses that the API server proxies; at least 4 MiB.
    // Beyond it: Responses from the namespace that holds the most are passed on unbuffered.
    {.use = Use::proxied_responses, .pool = MemoryPool::process, .share = 128, .borrows = 32},
    // The text of cached TLS certificates and keys.
    // Beyond it: The least recently used are parsed again.
    {.use = Use::tls_identities, .pool = MemoryPool::process, .share = 256, .max_mib = 16},
    // The Events that a component remembers in order to combine repeats, at 4 KiB each.
    // Beyond it: A repeat of a forgotten one becomes a new Event.
    {.use = Use::recent_events,
     .pool = MemoryPool::process,
     .share = 128,
     .min_mib = 1,
     .max_mib = 16},
    // Writes that wait for the disk; 256 MiB at most.
    // Beyond it: Further writes get status 429.
    {.use = Use::waiting_commits, .pool = MemoryPool::process, .share = 16, .borrows = 4},
    // Raft entries that the leader keeps for followers that lag.
    // Beyond it: Such a follower gets a snapshot.
    {.use = Use::raft_lagging_entries, .pool = MemoryPool::process, .share = 64, .borrows = 8},
    // A Raft snapshot that is being received.
    // Beyond it: The rest waits on the disk.
    {.use = Use::raft_received_snapshot, .pool = MemoryPool::process, .share = 256, .borrows = 32},
    // Service rules, at 1 KiB per endpoint, and per port times its addresses.
    // Beyond it: The largest Service gets no traffic until it fits, with a `TooManyRules` Event.
    {.use = Use::service_rules, .pool = MemoryPool::process, .share = 4},
    // NetworkPolicy rules for a node's pods.
    // Beyond it: The largest policy allows nothing, with a `TooManyRules` Event.
    {.use = Use::policy_rules, .pool = MemoryPool::process, .share = 16},
    // Logs, `exec`, `attach` and port-forward on a node, at 256 KiB per log or command, 384 KiB per
    // port-forward session and 104 KiB per forwarded connection.
    // Beyond it: A stream of the largest namespace ends or gets status 429, with a `TooManyStreams`
    // Event.
    {.use = Use::streams, .pool = MemoryPool::process, .share = 64, .borrows = 8},
    // Starting containers with environments over 64 KiB.
    // Beyond it: A container waits, with an Event; the namespace that holds the least goes first.
    {.use = Use::starting_containers, .pool = MemoryPool::process, .share = 64, .borrows = 4},
    // Large environments and commands of a node's images.
    // Beyond it: The namespace with the most cannot pull another such image.
    {.use = Use::image_configs, .pool = MemoryPool::process, .share = 64},
    // WebSockets and other upgraded connections of the Ingress proxy: about 1,350 per GiB.
    // Beyond it: A connection of the largest namespace is closed, or the new one counts as
    // anonymous, with an Event.
    {.use = Use::ingress_tunnels, .pool = MemoryPool::process, .share = 4},

    // TCP connections of the userspace proxy, at 40 KiB each.
    // Beyond it: A connection of the client address with the most is closed.
    {.use = Use::userspace_connections, .pool = MemoryPool::userspace_proxy, .share = 8},
    // UDP flows of the userspace proxy, at 4 KiB each; 16,384 at most.
    // Beyond it: The longest idle flow of the client address with the most is replaced.
    {.use = Use::userspace_flows, .pool = MemoryPool::userspace_proxy, .share = 16},

    // Events.
    // Beyond it: The namespaces with the most lose their oldest, with an `EventsDropped` Event.
    {.use = Use::events, .pool = MemoryPool::objects, .share = 8},
    // Finished pods, at 32 KiB each, or their size if that is more.
    // Beyond it: The namespaces with the most lose their oldest, with their logs and a
    // `TooManyFinishedPods` Event.
    {.use = Use::finished_pods, .pool = MemoryPool::objects, .share = 8},
    // Unscheduled pods of one workload.
    // Beyond it: The rest wait, with a `TooManyUnscheduledPods` Event.
    {.use = Use::unscheduled_pods, .pool = MemoryPool::objects, .share = 32, .max_mib = 64},
    // The objects of a namespace that counts as small.
    // Beyond it: The namespace accepts no new objects from the level `high` on.
    {.use = Use::small_namespace, .pool = MemoryPool::objects, .share = 128, .max_mib = 8},
    // Large objects that were read from the disk and that nobody uses.
    // Beyond it: They are paged out at once.
    {.use = Use::unused_values, .pool = MemoryPool::objects, .share = 32},
    // Paged-out Jobs, which do not count as used memory.
    // Beyond it: The excess counts as used.
    {.use = Use::paged_out_jobs, .pool = MemoryPool::objects, .share = 8},

    // Space and inodes in `/run`, for pods with over 512 KiB of environments and `secret`,
    // `downwardAPI` and `projected` volumes. Half of `/run`, or 256 MiB of it, also stays free.
    // Beyond it: The pod waits, or the largest non-critical one is evicted, with an Event.
    {.use = Use::pod_files, .pool = MemoryPool::files, .share = 4},

    // One step of a write: parsing, defaulting, patching or validating. A decoded object may take
    // half of it.
    // Beyond it: The request gets status 413, or 429 if it would fit with more memory available.
    {.use = Use::write_step, .pool = MemoryPool::each, .share = 16, .max_mib = 128},
    // Encoding one response other than compact JSON.
    // Beyond it: The request gets status 413 or 429; use `limit` to get a list in pages.
    {.use = Use::response_step, .pool = MemoryPool::each, .share = 4},
    // One page of a list with `limit`, or the changes in one history response.
    // Beyond it: The page ends early, with a continue token; the history omits its oldest changes,
    // with a warning.
    {.use = Use::list_page, .pool = MemoryPool::each, .share = 32, .max_mib = 32},
    // Objects that one state export holds.
    // Beyond it: The rest are read again.
    {.use = Use::export_page, .pool = MemoryPool::each, .share = 32},
    // Old object versions that one slow watch has not read.
    // Beyond it: The watch ends with status 410.
    {.use = Use::watch_backlog, .pool = MemoryPool::each, .share = 32},
    // One user's streams and proxied requests to pods, at 256 KiB each; at least 64.
    // Beyond it: Further ones get status 429.
    {.use = Use::relayed_streams, .pool = MemoryPool::each, .share = 4},
    // Raft entries that wait to be sent to one follower.
    // Beyond it: The others are sent later.
    {.use = Use::raft_queue, .pool = MemoryPool::each, .share = 64, .min_mib = 2},
    // One container's environment, or the substitutions in its `command` and `args`; 8 MiB at most.
    // Beyond it: The container is not created.
    {.use = Use::container_environment, .pool = MemoryPool::each, .share = 64},
    // One manifest or configuration of an image that is being pulled.
    // Beyond it: The pull fails.
    {.use = Use::image_document, .pool = MemoryPool::each, .share = 256, .min_mib = 1},
    // One namespace's proxy configuration for Ingresses, routes, hosts, listeners or TLS
    // certificates.
    // Beyond it: Newer objects are not served.
    {.use = Use::ingress_config, .pool = MemoryPool::each, .share = 128, .max_mib = 16},
});

// How much `use` may take now.
std::size_t memory_share(Use use);

}  // namespace skiff
