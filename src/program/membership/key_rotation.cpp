#include "skiff/program/membership/key_rotation.hpp"

#include <fmt/format.h>

#include <algorithm>

#include "key_record.hpp"
#include "skiff/controlplane/registry/scan.hpp"
#include "skiff/lib/base/backoff.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/http/client.hpp"
#include "skiff/storage/store/watches.hpp"

namespace skiff::membership {
namespace {

constexpr std::size_t kPageSize = 64;
constexpr Duration kPageDelay = 5ms;  // between pages: other writers come first

// Returns a compare-and-swap Op that rewrites the object unchanged, so that it is re-encrypted.
store::Op rewrite_op(const store::Item& item) {
  store::Op op;
  op.key = item.key;
  op.value = item.value;
  op.expect = item.modified;
  op.attributes = item.attributes;
  op.author = encryption_author();
  const std::string_view token = registry::scan::find(item.value, {"metadata", "resourceVersion"});
  if (token.size() >= 2) {
    const auto at = static_cast<std::size_t>(token.data() - item.value.data()) + 1;
    op.value.erase(at, token.size() - 2);
    op.revision_slot = static_cast<std::uint32_t>(at);
  }
  return op;
}

bool has_reported_next_root_key(const KeyRecord& record, const std::string& server) {
  const auto found = record.servers.find(server);
  return found != record.servers.end() && found->second.next_root_key == record.next_root_key;
}

// A server that has yet to get the next root key must not cancel it, unless no server has it.
bool may_cancel_next_root_key(const KeyRecord& record, const std::string& server) {
  const auto has_key = [&](const auto& s) { return has_reported_next_root_key(record, s.first); };
  return has_reported_next_root_key(record, server) ||
         std::ranges::none_of(record.servers, has_key);
}

// A resource is encrypted if any server asks for it.
KeyRecord::Resources wanted_resources(const KeyRecord& record) {
  if (record.servers.empty()) return record.resources;
  KeyRecord::Resources out;
  for (const auto& [name, server] : record.servers) {
    out.insert(server.resources.begin(), server.resources.end());
  }
  return out;
}

bool is_reencrypting(const KeyRecord& record) {
  return record.rotation_requested || !record.rewriting.empty() ||
         wanted_resources(record) != record.resources;
}

std::vector<cmdutil::RootKeyStatus> describe_root_keys(const KeyRecord& record,
                                                       std::vector<std::string> ids) {
  for (const auto& [id, keys] : record.wrapped) {
    if (std::ranges::count(ids, id) == 0) ids.push_back(id);
  }
  std::vector<cmdutil::RootKeyStatus> out;
  for (const std::string& id : ids) {
    out.push_back({id, record.needs(id), record.retired.contains(id) ? record.retired.at(id) : ""});
  }
  return out;
}

}  // namespace

KeyRotation::KeyRotation(Env env, Encryption encryption, store::Store& store,
                         ClusterMembership& membership, const Identity& identity)
    : env_(env),
      encryption_(std::move(encryption)),
      store_(store),
      membership_(membership),
      identity_(identity),
      root_keys_mutex_(env.executor),
      reads_(env) {}

void KeyRotation::start(TaskGroup& group) {
  group.spawn("encryption: root keys", repeat(&KeyRotation::follow));
  group.spawn("encryption: rotation", repeat(&KeyRotation::lead));
}

// Runs `step` whenever the record changes, and with a back-off until it is done.
Task<void> KeyRotation::repeat(Step step) {
  Backoff backoff(200ms, 10s);
  std::string logged;
  for (store::KeyWatch watch(*env_.clock, store_, std::string(store::kDataKeysKey));;) {
    const Result<Progress> progress = co_await (this->*step)();
    if (progress) {
      logged.clear();
    } else if (store_.leader_role() != store::LeaderRole::none &&
               logged != progress.error().message) {
      logged = progress.error().message;
      log::warn("membership", "failed to update the encryption keys; retrying",
                {{"error", logged}});
    }
    const auto changed = [](store::KeyWatch* key, Backoff* retries) -> Task<void> {
      co_await key->changed();
      retries->reset();
    };
    Task<void> waiting = changed(&watch, &backoff);
    if (!progress || *progress != Progress::done)
      waiting = race(std::move(waiting), env_.clock->sleep_for(backoff.next()));
    co_await std::move(waiting);
  }
}

// Applies `change` to the newest record, again after each conflict.
Task<Result<void>> KeyRotation::update(Change change) {
  for (;;) {
    SKIFF_CO_CHECK(co_await store_.barrier());
    SKIFF_CO_TRY(const KeyRecord stored, KeyRecord::read(store_));
    KeyRecord record = stored;
    SKIFF_CO_CHECK(change(record));
    if (record == stored) co_return Result<void>();
    const Result<void> committed =
        co_await commit_key_record(&store_, record.to_json(), stored.revision);
    if (committed || committed.error().code != Code::conflict) co_return committed;
    co_await env_.clock->sleep_for(kPageDelay);  // the other write may not be visible yet
  }
}

// Includes the servers that are down.
Task<Result<std::set<std::string>>> KeyRotation::server_names() {
  const ClusterStatus members = co_await membership_.report();
  if (!members.quorum) co_return unavailable("failed to list the servers: no quorum");
  std::set<std::string> out(members.absent_servers.begin(), members.absent_servers.end());
  for (const auto& server : members.servers) out.insert(server.name);
  co_return out;
}

// --- Commands.

Task<Result<void>> KeyRotation::rotate_data_key() {
  return update([](KeyRecord& record) {
    record.rotation_requested = true;
    return Result<void>();
  });
}

Task<Result<void>> KeyRotation::rotate_root_key() {
  if (encryption_.source() != Encryption::Source::generated) {
    co_return Error{Code::conflict,
                    fmt::format("the root keys come from {}: put the new key there, above the "
                                "others, on every server, and run skiff encryption reload",
                                encryption_.origin())};
  }
  const auto lock = co_await root_keys_mutex_.lock();
  SKIFF_CO_CHECK(co_await store_.barrier());
  const pki::EncryptionKeys key = pki::EncryptionKeys::generate(*env_.random);
  SKIFF_CO_CHECK(co_await add_root_key(key));
  co_return co_await update([&](KeyRecord& record) { return propose(record, key); });
}

Task<Result<void>> KeyRotation::reload() {
  const auto lock = co_await root_keys_mutex_.lock();
  SKIFF_CO_TRY(const pki::EncryptionKeys keys, co_await read_root_keys());
  SKIFF_CO_CHECK(co_await update([&](KeyRecord& record) -> Result<void> {
    if (!keys.contains(record.root_key)) {
      return Error{Code::conflict,
                   fmt::format("the root key {} is missing in {}; keep it below the new key until "
                               "skiff encryption status reports it as no longer needed",
                               record.root_key, encryption_.origin())};
    }
    if (may_cancel_next_root_key(record, encryption_.node_name()) &&
        !keys.contains(record.next_root_key)) {
      record.wrapped.erase(std::exchange(record.next_root_key, ""));
    }
    return propose(record, keys);
  }));
  encryption_.set_root_keys(keys);
  log::info("membership", "root keys reloaded");
  co_return Result<void>();
}

cmdutil::EncryptionStatus KeyRotation::local_status() const {
  static constexpr const char* kSources[] = {"file", "command", "generated"};
  return {kSources[static_cast<int>(encryption_.source())], encryption_.origin()};
}

Task<Result<cmdutil::EncryptionStatus>> KeyRotation::status() {
  SKIFF_CO_CHECK(co_await store_.barrier());
  SKIFF_CO_TRY(const KeyRecord record, KeyRecord::read(store_));
  cmdutil::EncryptionStatus out = local_status();
  const KeyRecord::Resources wanted = wanted_resources(record);
  const std::vector<std::string> kinds(wanted.begin(), wanted.end());
  out.kinds = kinds.empty() ? "none" : join(kinds, ",");
  out.encrypting = record.data_key;
  out.reencrypting = is_reencrypting(record);
  out.done = !is_reencrypting(record) && record.next_root_key.empty();
  out.root_key = record.root_key;
  out.root_keys = describe_root_keys(record, encryption_.root_keys().ids());
  if (record.next_root_key.empty()) co_return out;
  out.next_root_key = record.next_root_key;
  SKIFF_CO_TRY(const std::set<std::string> servers, co_await server_names());
  for (const std::string& name : servers) {
    if (!has_reported_next_root_key(record, name)) out.waiting_for.push_back(name);
  }
  co_return out;
}

Task<Result<void>> KeyRotation::prepare_join(std::string name, std::vector<std::string> root_keys,
                                             bool accepts_generated) {
  const bool receives = accepts_generated && encryption_.source() == Encryption::Source::generated;
  co_return co_await update([&](KeyRecord& record) -> Result<void> {
    if (!receives && std::ranges::count(root_keys, record.root_key) == 0) {
      return Error{Code::conflict,
                   fmt::format("the new server lacks the root key {}; set --encryption-keys or "
                               "--encryption-keys-command as on the other servers",
                               record.root_key)};
    }
    // An earlier server of that name may have had keys that this one lacks.
    const auto earlier = record.servers.find(name);
    if (earlier != record.servers.end()) earlier->second.next_root_key.clear();
    return {};
  });
}

Result<std::string> KeyRotation::next_root_key() const {
  SKIFF_TRY(const KeyRecord record, KeyRecord::read(store_));
  const auto key = encryption_.root_keys().select(record.next_root_key);
  if (key && encryption_.source() == Encryption::Source::generated) return key->to_text();
  return Error{Code::not_found, "this server has no generated root key to distribute"};
}

// --- On every server.

// Makes the first of `keys` the next root key, unless it has been a root key before.
Result<void> KeyRotation::propose(KeyRecord& record, const pki::EncryptionKeys& keys) const {
  const std::string first = keys.ids().at(0);
  if (!record.needs(first) && !record.retired.contains(first)) {
    const pki::EncryptionKeys roots = encryption_.root_keys();
    SKIFF_TRY(const pki::EncryptionKeys data_keys, record.unwrap(roots, encryption_.origin()));
    record.next_root_key = first;
    SKIFF_CHECK(record.wrap(*env_.random, data_keys, roots));
  }
  report(record, keys);
  return {};
}

void KeyRotation::report(KeyRecord& record, const pki::EncryptionKeys& keys) const {
  record.servers[encryption_.node_name()] = {
      encryption_.resources(), keys.contains(record.next_root_key) ? record.next_root_key : ""};
}

Task<Result<KeyRotation::Progress>> KeyRotation::follow() {
  const auto lock = co_await root_keys_mutex_.lock();
  if (!reported_) {
    SKIFF_CO_CHECK(
        co_await update([this](KeyRecord& r) { return propose(r, encryption_.root_keys()); }));
    reported_ = true;
  }
  SKIFF_CO_TRY(const KeyRecord seen, KeyRecord::read(store_));
  if (has_reported_next_root_key(seen, encryption_.node_name())) co_return Progress::done;
  const std::string& next = seen.next_root_key;
  SKIFF_CO_TRY(const pki::EncryptionKeys keys, co_await read_root_keys());
  if (!next.empty() && !keys.contains(next)) {
    if (encryption_.source() != Encryption::Source::generated) {
      co_return unavailable(
          fmt::format("the next root key {} is missing in {}", next, encryption_.origin()));
    }
    SKIFF_CO_CHECK(co_await fetch_root_key(next));
    co_return Progress::waiting;
  }
  SKIFF_CO_CHECK(co_await update([&](KeyRecord& record) {
    report(record, keys);
    return Result<void>();
  }));
  co_return Progress::done;
}

// Also adds them to the keys in memory: the store may be waiting for one.
Task<Result<pki::EncryptionKeys>> KeyRotation::read_root_keys() {
  SKIFF_CO_TRY(pki::EncryptionKeys keys,
               co_await reads_.run("read the root keys", 1min, [encryption = encryption_] {
                 return encryption.read_root_keys();
               }));
  encryption_.set_root_keys(keys.with(encryption_.root_keys()));
  co_return keys;
}

Task<Result<void>> KeyRotation::add_root_key(pki::EncryptionKeys key) {
  co_return co_await env_.blocking->run([&] { return encryption_.add_root_keys(key); });
}

// The key must not pass through the store, where the holder of the old one could read it.
Task<Result<void>> KeyRotation::fetch_root_key(std::string id) {
  http::Client peers(env_, http::ClientOptions{.tls = peer_tls(identity_)});
  const ClusterStatus members = co_await membership_.report();
  for (const auto& server : members.servers) {
    const auto response = co_await peers.request(
        {.url = fmt::format("{}{}", server.address, kNextRootKeyPath), .timeout = 5s});
    if (!response || response->status != 200) continue;
    SKIFF_CO_TRY(const auto body, api::parse_record<NextRootKey>(response->body));
    SKIFF_CO_TRY(const auto key, pki::EncryptionKeys::parse(body.key));
    if (key.contains(id)) co_return co_await add_root_key(key);
  }
  co_return unavailable(fmt::format("no reachable server has the next root key {}", id));
}

// --- On the leader. Every write is a compare-and-swap, so a deposed leader does no harm.

bool KeyRotation::is_leader() const {
  return LeadershipTerm(store_, membership_.election()).is_held();
}

Task<Result<KeyRotation::Progress>> KeyRotation::lead() {
  SKIFF_CO_TRY(const KeyRecord stored, KeyRecord::read(store_));
  const auto agrees = [&](const auto& entry) { return entry.second.resources == stored.resources; };
  if (!is_reencrypting(stored) && stored.next_root_key.empty() &&
      std::ranges::all_of(stored.servers, agrees)) {
    co_return Progress::done;
  }
  if (!is_leader()) co_return Progress::waiting;
  if (!stored.rewriting.empty()) {
    SKIFF_CO_CHECK(co_await rewrite(&stored));
    co_return Progress::waiting;
  }
  // A server that is admitted after this gets its keys from one that has reported in `stored`.
  SKIFF_CO_TRY(const std::set<std::string> servers, co_await server_names());
  SKIFF_CO_CHECK(co_await update([&](KeyRecord& record) {
    return record.revision == stored.revision ? plan(record, servers) : Result<void>();
  }));
  co_return Progress::waiting;
}

// Begins a rotation if one is due.
Result<void> KeyRotation::plan(KeyRecord& record, const std::set<std::string>& servers) const {
  std::erase_if(record.servers, [&](const auto& entry) { return !servers.contains(entry.first); });
  const auto is_ready = [&](const std::string& s) { return has_reported_next_root_key(record, s); };
  const bool changes_root = !record.next_root_key.empty() && std::ranges::all_of(servers, is_ready);
  if (!changes_root && !is_reencrypting(record)) return {};
  const pki::EncryptionKeys roots = encryption_.root_keys();
  // A new data key is wrapped with both root keys. follow() reports the missing one.
  if (!record.next_root_key.empty() && !roots.contains(record.next_root_key)) return {};
  SKIFF_TRY(const pki::EncryptionKeys data_keys, record.unwrap(roots, encryption_.origin()));
  if (changes_root) {
    record.retired[record.root_key] = format_time(env_.clock->wall());
    record.root_key = std::exchange(record.next_root_key, "");
    for (auto& [name, server] : record.servers) server.next_root_key.clear();
  }
  // Resources that are no longer encrypted are rewritten as plaintext.
  record.rewriting = std::exchange(record.resources, wanted_resources(record));
  record.rewriting.insert(record.resources.begin(), record.resources.end());
  record.rotation_requested = false;
  return record.wrap(*env_.random, data_keys.with_new_key(*env_.random), roots);
}

// Objects that are newer than the record have its key, so a later leader skips them.
Task<Result<void>> KeyRotation::rewrite(const KeyRecord* record) {
  for (const std::string& resource : record->rewriting) {
    store::Range rest = store::Range::prefix(resource_prefix(resource));
    for (bool more = true; more;) {
      if (!is_leader()) co_return Result<void>();
      SKIFF_CO_TRY(const store::Page page, store_.range(rest, kPageSize));
      std::vector<store::Op> ops;
      for (const store::ItemPtr& item : page.items) {
        if (item->modified < record->revision) ops.push_back(rewrite_op(*item));
      }
      if (ops.empty()) {
        more = page.more;
        if (more) rest.begin = page.items.back()->key + '\0';
      } else {
        // The page is read again, because a conflicting write may still fail.
        const auto results = co_await store_.commit(std::move(ops));
        for (const auto& result : results) {
          if (result || result.error().code == Code::conflict) continue;
          if (result.error().code != Code::not_found) co_return result.error();
        }
      }
      co_await env_.clock->sleep_for(kPageDelay);
    }
  }
  SKIFF_CO_CHECK(co_await update([record](KeyRecord& newest) {
    if (newest.data_key == record->data_key) newest.rewriting.clear();
    return Result<void>();
  }));
  log::info("membership", "re-encryption completed", {{"key", record->data_key}});
  co_return Result<void>();
}

}  // namespace skiff::membership
