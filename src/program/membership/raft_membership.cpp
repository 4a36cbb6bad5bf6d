#include "raft_membership.hpp"

#include <algorithm>

#include "skiff/api/record.hpp"
#include "skiff/lib/base/memory.hpp"
#include "skiff/lib/base/scope_exit.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/program/daemon/data_dir.hpp"
#include "skiff/program/daemon/version.hpp"
#include "skiff/program/joining/shared_token.hpp"
#include "skiff/program/joining/token.hpp"
#include "skiff/program/membership/apiserver_endpoints.hpp"
#include "skiff/program/membership/join.hpp"
#include "skiff/storage/store/format.hpp"

namespace skiff::membership {
namespace {

constexpr Duration kRetryDelay = 1s;
constexpr Duration kRemovalTimeout = 15s;
constexpr Duration kMaxTimeWithoutContact = 5s;
// Longer than an election. A server must also start without a quorum, or with a full disk.
constexpr Duration kVerificationWait = 3s;

const ServerRecord* record_of(const std::vector<ServerRecord>& records, raft::Id id) {
  const auto found = std::ranges::find(records, fmt::to_string(id), &ServerRecord::id);
  return found == records.end() ? nullptr : &*found;
}

// A member without a record goes by its ID, so that it can be removed.
std::string member_name(const std::vector<ServerRecord>& records, raft::Id id) {
  const ServerRecord* record = record_of(records, id);
  return record != nullptr ? record->name : fmt::to_string(id);
}

Error removal_error() {
  return {Code::conflict,
          std::string("this server was removed from its cluster; ") + store::kRejoinAdvice};
}

// Raft changes one member at a time, and reports a concurrent change as a conflict.
Error with_retry_cause(Error error) {
  if (error.code != Code::conflict) return error;
  auto details = std::make_shared<ErrorDetails>();
  details->causes.push_back({kMembershipChangeInProgress, error.message, ""});
  error.details = std::move(details);
  return error;
}

Task<bool> serves_another_cluster(Env env, std::string address, std::string cluster) {
  http::ClientOptions options;
  options.tls.insecure_skip_verify = true;
  http::Client client(env, std::move(options));
  const auto response =
      co_await client.request({.url = fmt::format("{}/skiff/v1/ca?memberOf={}", address, cluster),
                               .timeout = 2s,
                               .max_body = 1U << 20U});
  if (!response) co_return false;
  const auto info = api::parse_record<joining::ServerInfo>(response->body);
  co_return info && !info->cluster.empty() && info->cluster != cluster;
}

// A first server that has lost its data directory creates a new cluster, and cannot know that.
// Asks the members that are out of contact for their cluster, and keeps in `addresses` those that
// name another than `cluster`, a permanent ID. The request tells them of the conflict too. The two
// sides share no CA, so neither can verify the other. Runs until cancelled.
Task<void> find_replaced_members(Env env, raft::RaftLog* log, std::string cluster,
                                 std::vector<std::string>* addresses) {
  constexpr Duration kPeriod = 3s;
  for (;;) {
    const raft::RaftStatus status = log->status();
    // Followers have no contact with each other.
    const bool follows = status.leader != 0 && status.leader != status.id;
    std::vector<std::string> found;
    for (const raft::PeerStatus& member : status.servers) {
      if (follows || member.self || member.last_contact.value_or(kPeriod) < kPeriod) continue;
      const std::string& address = member.server.address;
      if (!co_await serves_another_cluster(env, address, cluster)) continue;
      found.push_back(address);
      if (std::ranges::count(*addresses, address) > 0) continue;
      log::error("membership", "another cluster answers at a member's address",
                 {{"address", address}});
    }
    *addresses = std::move(found);
    if (status.servers.size() == 1) co_await log->status_changed();
    co_await env.clock->sleep_for(kPeriod);
  }
}

}  // namespace

static void json_fields(api::JsonFields& f, ServerRecord& r) {
  f("name", r.name);
  f("id", r.id);
  f("address", r.address);
  f("version", r.version);
  f.omit_empty("advertised", r.advertised);
  f.omit_empty("memoryLimit", r.memory_limit);
}

Result<ServerRecord> ServerRecord::parse(std::string_view json) {
  return api::parse_record<ServerRecord>(json);
}

std::string ServerRecord::to_json() const { return api::record_json(*this); }

std::vector<ServerRecord> server_records(const store::Store& store) {
  std::vector<ServerRecord> out;
  const auto page = store.range(store::Range::prefix(kServerRecords));
  if (!page) return out;
  for (const store::ItemPtr& item : page->items) {
    if (auto record = ServerRecord::parse(item->value)) out.push_back(std::move(*record));
  }
  return out;
}

RaftMembership::RaftMembership(Env env, daemon::NodeOptions node, Options options)
    : env_(env), node_(std::move(node)), options_(std::move(options)) {}

bool RaftMembership::is_selected(const daemon::NodeOptions& node, const Options& options) {
  return options.cluster_init || options.cluster_reset || !options.join.server.empty() ||
         path_exists(membership_path(node.data_dir));
}

Result<void> RaftMembership::check_new_directory() const {
  for (const char* name : {"/state.db", "/pki/ca.crt"}) {
    if (!path_exists(node_.data_dir + name)) continue;
    return Error{Code::conflict, node_.data_dir +
                                     " already contains a cluster; omit --server to start it, or "
                                     "join with another --data-dir; " +
                                     store::kRejoinAdvice};
  }
  return {};
}

Task<Result<void>> RaftMembership::prepare() {
  const auto known = RaftMemberState::read(node_.data_dir);
  if (!known && known.error().code != Code::not_found) co_return known.error();
  const bool bootstraps = options_.join.server.empty();
  if (known) {
    me_ = *known;
    if (me_.removed) co_return removal_error();
    if (me_.name != node_.node_name) {
      co_return Error{Code::conflict, "this data directory belongs to server " + me_.name +
                                          "; start it with --node-name " + me_.name};
    }
    if (!me_.joining) co_return Result<void>();
    if (bootstraps) {
      co_return Error{Code::conflict,
                      "this server has not finished joining; set --server and --token again"};
    }
  } else if (options_.cluster_reset) {
    co_return Error{
        Code::conflict,
        node_.data_dir +
            " does not belong to a high-availability cluster; start without --cluster-reset"};
  } else {
    me_ = {node_.node_name, raft::random_id(*env_.random), !bootstraps, !bootstraps, false};
    if (!bootstraps) SKIFF_CO_CHECK(check_new_directory());
  }
  first_start_ = true;
  if (bootstraps) co_return me_.write(node_.data_dir);
  SKIFF_CO_TRY(options_.join.token, co_await resolve_server_token(env_, &node_, &options_));
  // Persist the ID before joining, so that a retry after a lost response uses the same ID.
  SKIFF_CO_CHECK(me_.write(node_.data_dir));
  SKIFF_CO_CHECK(co_await join_cluster(env_, &node_, &options_, fmt::to_string(me_.id)));
  me_.joining = false;
  co_return me_.write(node_.data_dir);
}

Result<http::Handler*> RaftMembership::connect(const Identity& identity) {
  permanent_id_ = identity.permanent_id;
  raft::HttpNetworkOptions o;
  o.tls = peer_tls(identity);
  peers_ = std::make_unique<http::Client>(env_, http::ClientOptions{.tls = o.tls});
  network_ = raft::make_http_network(env_, std::move(o));
  return &network_->handler();
}

Result<std::unique_ptr<store::Log>> RaftMembership::open_log(
    std::shared_ptr<const store::Encryptor> encryptor) {
  if (!options_.uses_sqlite()) {
    return Error{Code::conflict, node_.data_dir +
                                     " belongs to a Raft cluster member; remove --datastore " +
                                     options_.datastore.to_string()};
  }
  store::SqliteOptions sqlite = options_.sqlite;
  sqlite.encryptor = encryptor;
  // Acknowledged writes are already durable in the Raft log.
  sqlite.durability = store::Durability::relaxed;
  store::RepairOptions repair;
  repair.make_directory = std::bind_front(daemon::make_damaged_directory, node_.data_dir);
  repair.replicated = true;
  raft::RaftOptions o;
  o.encryptor = std::move(encryptor);
  const bool had_database = !daemon::NodeRecord::read(node_.data_dir).datastore.empty();
  if (const Result<void> present = daemon::check_not_lost(sqlite.path); had_database && !present) {
    o.inner_open_error =
        make_error(Code::invalid, store::kDamagedDatabase, present.error().message);
  } else if (auto opened = store::open_repairable_log(env_, sqlite, repair)) {
    o.inner = std::move(*opened);
  } else if (opened.error().reason == store::kDamagedDatabase) {
    o.inner_open_error = opened.error();
  } else {
    return opened.error();
  }
  if (!o.inner) o.inner = store::make_memory_log();
  set_repair_options(o, sqlite, repair);
  return make_log(std::move(o));
}

// The kubelet and the registry act on the local copy as soon as they start.
Task<void> RaftMembership::wait_until_verified() {
  const TimePoint deadline = env_.clock->now() + kVerificationWait;
  for (bool advised = false;; co_await env_.clock->sleep_for(20ms)) {
    const raft::RaftStatus status = log_->status();
    if (status.integrity == raft::Integrity::verified || record_removal()) co_return;
    if (env_.clock->now() < deadline) continue;
    if (status.integrity == raft::Integrity::unverified && !status.lost_entries) co_return;
    if (std::exchange(advised, true)) continue;
    const Error waiting =
        unavailable(status.failure + "; do the following only if all servers run or are lost");
    log::error("membership", "this server cannot start yet",
               {{"error", with_recovery_advice(waiting, node_)}});
  }
}

Task<Result<void>> RaftMembership::wait_for_state(store::Store* store) {
  store_ = store;
  co_await wait_until_verified();
  if (record_removal()) co_return removal_error();
  update_only_member();
  if (has_caught_up()) co_return Result<void>();
  log::info("membership", "waiting for the cluster's state");
  while (!record_removal()) {
    if (has_caught_up()) {
      if (co_await store->barrier()) co_return Result<void>();
    }
    co_await env_.clock->sleep_for(100ms);
  }
  co_return removal_error();
}

Result<void> RaftMembership::set_identity(const Identity& identity) {
  SKIFF_CHECK(peers_->set_tls(peer_tls(identity)));
  return network_->set_tls(peer_tls(identity));
}

Result<std::unique_ptr<store::Log>> RaftMembership::make_log(raft::RaftOptions o) {
  raft::EntriesOptions entries;
  entries.directory = node_.data_dir + "/raft";
  entries.existed = daemon::NodeRecord::read(node_.data_dir).datastore == "raft";
  entries.make_damaged_directory = std::bind_front(daemon::make_damaged_directory, node_.data_dir);
  SKIFF_TRY(entries_, raft::open_raft_entries(env_, std::move(entries)));
  o.id = me_.id;
  o.address = node_.own_url();
  o.seed = trim(options_.join.server, "/");
  me_.only_member = is_only_member(node_.data_dir);  // see confirm_only_member()
  // After a salvage or a restore, the only member begins a new log.
  const bool joins = me_.joined_existing && !me_.only_member;
  o.start = options_.cluster_reset ? raft::Start::reset
            : joins                ? raft::Start::join
                                   : raft::Start::bootstrap;
  o.only_member = me_.only_member;
  o.network = network_.get();
  o.entries = entries_.get();
  if (options_.election_timeout) {
    o.election_timeout = *options_.election_timeout;
    o.heartbeat = std::min(o.heartbeat, o.election_timeout / 3);
  }
#if defined(__SANITIZE_THREAD__)
  // ThreadSanitizer slows the event loop so much that ordinary requests would cause elections.
  o.election_timeout *= 4;
  o.heartbeat *= 4;
#endif
  SKIFF_TRY(auto log, raft::make_raft_log(env_, std::move(o)));
  log_ = log.get();
  return std::unique_ptr<store::Log>(std::move(log));
}

void RaftMembership::start(TaskGroup& group, std::function<void()> removed) {
  group.spawn("cluster: replaced members",
              find_replaced_members(env_, log_, permanent_id_, &replaced_members_));
  group.spawn("cluster: record", register_member());
  group.spawn("cluster: voter", become_voter());
  group.spawn("cluster: memory", follow_smallest_voter());
  group.spawn("cluster: members", watch_members(std::move(removed)));
  group.spawn("cluster: endpoints", reconcile_endpoints());
}

Task<void> RaftMembership::transfer_leadership() {
  if (!log_) co_return;
  const raft::RaftStatus s = log_->status();
  const bool other = std::any_of(s.servers.begin(), s.servers.end(), [](const auto& p) {
    return !p.self && p.healthy && p.server.role == raft::Role::voter;
  });
  if (s.leader != s.id || !other) co_return;
  const Result<void> done = co_await log_->transfer_leadership(0);
  if (!done) log::warn("membership", "failed to transfer leadership", {{"error", done.error()}});
}

Task<void> RaftMembership::stop() {
  log_ = nullptr;  // destroyed with the store
  if (network_) co_await network_->stop();
  entries_.reset();
  if (const Result<void> archived = archive_lost_branch(); !archived)
    log::error("membership", "failed to move the state away", {{"error", archived.error()}});
}

std::optional<raft::PeerStatus> RaftMembership::find(raft::Id id) const {
  if (!log_) return std::nullopt;
  for (raft::PeerStatus& peer : log_->status().servers) {
    if (peer.server.id == id) return std::move(peer);
  }
  return std::nullopt;
}

// Updates this server's member record. The first server does not join, so it creates its own.
Task<void> RaftMembership::register_member() {
  store::Store& store = registry_->store();
  const ServerRecord me{me_.name,
                        fmt::to_string(me_.id),
                        node_.own_url(),
                        daemon::kubernetes_version(),
                        node_.advertised_url(),
                        MemoryMonitor::own_limit()};
  for (;;) {
    const std::string key = std::string(kServerRecords) + me.name;
    const auto existing = store.get(key);
    if (existing && (*existing)->value == me.to_json()) co_return;
    if (co_await store.commit_one({.key = key, .value = me.to_json()})) co_return;
    co_await env_.clock->sleep_for(kRetryDelay);
  }
}

Task<void> RaftMembership::become_voter() {
  for (;;) {
    const auto me = find(me_.id);
    if (me && me->server.role == raft::Role::voter) co_return;
    const Result<void> promoted = co_await log_->promote(me_.id);
    if (promoted) {
      log::info("membership", "server promoted to voter");
      co_return;
    }
    log::debug("membership", "failed to promote server to voter; retrying",
               {{"error", promoted.error()}});
    co_await env_.clock->sleep_for(kRetryDelay);
  }
}

// Returns whether this server was removed.
bool RaftMembership::record_removal() {
  if (me_.removed || log_->status().state != "removed") return me_.removed;
  me_.removed = true;
  if (const auto ok = me_.write(node_.data_dir); !ok) {
    log::warn("membership", "failed to record this server's removal", {{"error", ok.error()}});
  }
  return true;
}

Result<void> RaftMembership::record_only_member() {
  if (log_ == nullptr || store_ == nullptr) return {};
  const raft::RaftStatus status = log_->status();
  RaftMemberState next = me_;
  // A follower that catches up passes through earlier configurations.
  next.only_member = admissions_ == 0 && status.servers.size() == 1 &&
                     (me_.only_member || status.leader == me_.id);
  const auto has_later_join = [this] {  // of a server that has left again
    const auto page = store_->range(store::Range::prefix(kServerRecords));
    return page && std::ranges::any_of(page->items, [this](const store::ItemPtr& item) {
             return me_.is_later_join(*item);
           });
  };
  if (next.only_member == me_.only_member && !(next.only_member && has_later_join())) return {};
  next.only_member_at = next.only_member ? store_->revision() : 0;
  SKIFF_CHECK(next.write(node_.data_dir));
  me_ = std::move(next);
  return {};
}

void RaftMembership::update_only_member() {
  if (const Result<void> ok = record_only_member(); !ok)
    log::warn("membership", "failed to record the membership", {{"error", ok.error()}});
}

Task<void> RaftMembership::watch_members(std::function<void()> removed) {
  for (; !record_removal(); co_await log_->status_changed()) update_only_member();
  removed();
}

// A ready server at a member's address may belong to another cluster, after a reset or a restore.
// A member that has not answered a new leader yet stays listed for a while, but is not added.
std::vector<std::string> RaftMembership::members_in_contact(Duration leading_for) const {
  const Duration limit =
      std::max(kMaxTimeWithoutContact, 2 * options_.election_timeout.value_or(0s));
  const std::vector<std::string> published = published_servers(*registry_);
  const AdvertisedUrls advertised(server_records(registry_->store()));
  std::vector<std::string> out;
  for (const raft::PeerStatus& p : log_->status().servers) {
    const bool known =
        p.last_contact || std::ranges::count(published, advertised.of(p.server.address)) > 0;
    if (known && p.last_contact.value_or(leading_for) < limit) out.push_back(p.server.address);
  }
  return out;
}

// Only the leader can be sure of a quorum to write its observations.
Task<void> RaftMembership::reconcile_endpoints() {
  store::Store& store = registry_->store();
  for (;;) {
    while (store.leader_role() != store::LeaderRole::leader) co_await store.leader_changed();
    const TimePoint elected = env_.clock->now();
    ApiServerEndpoints endpoints(*registry_, *peers_, node_.own_url());
    while (store.leader_role() == store::LeaderRole::leader) {
      std::vector<std::string> members = members_in_contact(env_.clock->now() - elected);
      std::vector<std::string> all;
      for (const raft::PeerStatus& p : log_->status().servers) all.push_back(p.server.address);
      const registry::LeadershipPtr term = std::make_shared<LeadershipTerm>(store, nullptr);
      AdvertisedUrls advertised(server_records(store));
      advertised.set(node_.own_url(), node_.advertised_url());  // its record may be older
      const Result<void> synced =
          co_await endpoints.sync(std::move(members), std::move(all), std::move(advertised), term);
      // A single server needs no polling.
      if (synced && log_->status().servers.size() == 1) co_await log_->status_changed();
      co_await env_.clock->sleep_for(ApiServerEndpoints::kSyncPeriod);
    }
  }
}

Result<void> RaftMembership::check_joining_server(const ServerRecord& server) const {
  const std::vector<ServerRecord> records = server_records(registry_->store());
  for (const raft::PeerStatus& member : log_->status().servers) {
    if (member.server.id == parse_id(server.id)) continue;  // it repeats its request
    const std::string name = member_name(records, member.server.id);
    if (name != server.name && member.server.address != server.address) continue;
    return Error{Code::already_exists, "this cluster has a server named " + name + " already, at " +
                                           member.server.address + "; use another " +
                                           (name == server.name ? "--node-name" : "address") +
                                           ", or remove the old server with skiff server remove " +
                                           name};
  }
  return {};
}

// `expect` is the record's present revision, or 0 if there is none. Returns the new one.
Task<Result<store::Revision>> RaftMembership::write_record(ServerRecord record,
                                                           store::Revision expect) {
  const store::Op op{.key = std::string(kServerRecords) + record.name,
                     .value = record.to_json(),
                     .expect = expect};
  SKIFF_CO_TRY(const store::ItemPtr written, co_await registry_->store().commit_one(op));
  co_return written->modified;
}

Task<Result<void>> RaftMembership::admit(ServerRecord record) {
  store::Store& store = registry_->store();
  const raft::Id id = parse_id(record.id);
  if (id == 0) co_return Error{Code::bad_request, "the join request has no server ID"};
  SKIFF_CO_CHECK(co_await store.barrier());
  SKIFF_CO_CHECK(check_joining_server(record));
  ++admissions_;
  const ScopeExit end_admission([this] {
    --admissions_;
    update_only_member();
  });
  SKIFF_CO_CHECK(record_only_member());
  const auto existing = store.get(std::string(kServerRecords) + record.name);
  SKIFF_CO_TRY(const store::Revision claimed,
               co_await write_record(record, existing ? (*existing)->modified : 0));
  const Result<void> added =
      co_await log_->add(raft::Server{id, record.address, raft::Role::standby});
  if (!added) co_return with_retry_cause(added.error());
  // Until now, another joining server of this name could take the record for a leftover and replace
  // it. Writing it again makes exactly one of the two fail.
  const auto confirmed = co_await write_record(record, claimed);
  if (confirmed) co_return Result<void>();
  if (confirmed.error().code != Code::conflict) co_return confirmed.error();
  const std::vector<ServerRecord> records = server_records(store);
  if (record_of(records, id) != nullptr) co_return Result<void>();  // its own repeated request
  SKIFF_CO_CHECK(co_await log_->remove(id));
  co_return Error{Code::already_exists,
                  "another server is joining as " + record.name + "; use another --node-name"};
}

// An attempt fails during another membership change, and when the leader changes, as it does if it
// is the one to be removed.
Task<Result<void>> RaftMembership::remove(std::string name) {
  const TimePoint deadline = env_.clock->now() + kRemovalTimeout;
  for (std::optional<raft::Id> id;;) {
    const Result<void> done = co_await try_remove(name, &id);
    if (done || (record_removal() && name == me_.name)) co_return Result<void>();
    const Code code = done.error().code;
    const bool refused = code == Code::invalid || code == Code::not_found;
    if (refused || me_.removed || env_.clock->now() >= deadline) co_return done;
    co_await env_.clock->sleep_for(200ms);
  }
}

// Sets `id` once, so that a later attempt spares a new server of the same name.
Task<Result<void>> RaftMembership::try_remove(std::string name, std::optional<raft::Id>* id) {
  store::Store& store = registry_->store();
  SKIFF_CO_CHECK(co_await store.barrier());
  const std::vector<ServerRecord> records = server_records(store);
  const raft::RaftStatus status = log_->status();
  for (const raft::PeerStatus& member : status.servers) {
    if (!*id && member_name(records, member.server.id) == name) *id = member.server.id;
  }
  const auto named = std::ranges::find(records, name, &ServerRecord::name);
  if (!*id && named != records.end()) *id = parse_id(named->id);
  if (!*id) {
    co_return Error{Code::not_found,
                    "there is no server named " + name + ": skiff status shows them"};
  }
  std::vector<store::Op> ops(1);
  ops[0].type = store::Op::Type::erase;
  ops[0].key = std::string(kServerRecords) + name;
  const auto record = store.get(ops[0].key);
  // Also if it is not listed here, because another request's change may not be committed yet.
  SKIFF_CO_CHECK(co_await log_->remove(**id));
  if (!record || record_of(records, **id) == nullptr) co_return Result<void>();
  ops[0].expect = (*record)->modified;
  // A server that removed itself cannot write, but a leftover record has no effect.
  co_await store.commit(std::move(ops));
  co_return Result<void>();
}

Result<void> RaftMembership::check() const {
  const std::string failure = log_->status().failure;
  if (failure.empty()) return {};
  return unavailable(failure);
}

std::string RaftMembership::leader_address() const {
  if (!log_) return "";
  const raft::RaftStatus s = log_->status();
  if (s.leader == s.id) return "";
  for (const raft::PeerStatus& p : s.servers) {
    if (p.server.id == s.leader) return p.server.address;
  }
  return "";
}

bool RaftMembership::has_caught_up() const {
  if (!first_start_ || !me_.joined_existing) return true;
  return log_->status().applied > 0 && find(me_.id).has_value();
}

Task<ClusterStatus> RaftMembership::report() {
  const raft::RaftStatus s = log_->status();
  ClusterStatus out{.datastore = "raft",
                    .quorum = s.quorum,
                    .error = s.failure,
                    .state = s.state,
                    .term = s.term,
                    .committed = s.committed,
                    .applied = s.applied,
                    .entry_bytes = s.entry_bytes,
                    .leader_known = s.leader != 0};
  const auto records = server_records(registry_->store());
  for (const raft::PeerStatus& p : s.servers) {
    cmdutil::ServerStatus& one = out.servers.emplace_back();
    one.name = member_name(records, p.server.id);
    one.address = p.server.address;
    one.role = p.leader || p.server.id == s.leader ? "leader" : name_of(p.server.role);
    one.self = p.self;
    one.healthy = p.healthy;
    one.lag = p.lag;
    if (const ServerRecord* record = record_of(records, p.server.id)) one.version = record->version;
    if (p.last_contact) one.last_contact_ms = *p.last_contact / 1ms;
    one.receiving_snapshot = p.receiving_snapshot;
    one.error = p.failure;
    if (std::ranges::count(replaced_members_, p.server.address) > 0) {
      one.healthy = false;
      one.error = "another cluster answers at its address; remove this member and rejoin it";
    }
  }
  if (!s.foreign_server.empty()) {
    out.warnings.push_back(
        {"the server at " + s.foreign_server +
             " belongs to this cluster as it was before a reset or restore, and may "
             "accept writes of its own",
         std::string("stop all former servers; ") + store::kRejoinAdvice});
  }
  co_return out;
}

}  // namespace skiff::membership
