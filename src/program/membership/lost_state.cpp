#include "skiff/program/membership/lost_state.hpp"

#include <unistd.h>

#include "raft_membership.hpp"
#include "skiff/api/editors/meta.hpp"
#include "skiff/api/record.hpp"
#include "skiff/api/stored_json.hpp"
#include "skiff/api/wellknown/lost_state.hpp"
#include "skiff/controlplane/registry/scan.hpp"
#include "skiff/lib/base/atomic_file.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/storage/store/history_fork.hpp"

namespace skiff::membership {

static void json_fields(api::JsonFields& f, PendingRestore& pending) {
  f("evidence", pending.evidence);
  f("revision", pending.revision);
  f("versions", pending.versions);
}

namespace {

std::string pending_restore_path(const std::string& data_dir) {
  return data_dir + "/state.db-restored";
}

std::map<std::string, store::Revision> durable_versions(const store::Store& store) {
  std::map<std::string, store::Revision> versions;
  const Result<store::Page> page = store.range({}, 0, 0, store::Detail::deferred);
  if (!page) return versions;
  for (const store::ItemPtr& item : page->items) {
    if (!is_expendable_key(item->key)) versions[item->key] = item->modified;
  }
  return versions;
}

Result<store::Op> annotate_node(const store::Item& item, const std::string& restore) {
  SKIFF_TRY(api::Value node, api::parse_stored_json(item.value));
  const auto metadata = api::edit<api::metav1::PartialObjectMetadata>(node).metadata();
  metadata.annotations().set(wellknown::kStateRestored, restore);
  metadata.set_resource_version("0");
  store::Op op{.key = item.key, .value = api::to_json(node), .expect = item.modified};
  const std::string_view quoted = registry::scan::find(op.value, {"metadata", "resourceVersion"});
  if (quoted.empty()) return invalid(item.key + " has no metadata");
  op.revision_slot = static_cast<std::uint32_t>(quoted.data() - op.value.data() + 1);
  op.value.erase(op.revision_slot, 1);
  op.attributes = item.attributes;
  return op;
}

Task<Result<void>> announce_to_node(store::Store* store, std::string key, std::string restore) {
  for (;;) {
    const Result<store::ItemPtr> node = store->get(key);
    if (!node) co_return ignore_error(Code::not_found, node);
    Result<store::Op> op = annotate_node(**node, restore);
    if (!op) co_return Result<void>();  // a corrupt record must not keep the others from being told
    const Result<store::ItemPtr> written = co_await store->commit_one(std::move(*op));
    if (written || written.error().code != Code::conflict)
      co_return ignore_error(Code::not_found, written);
  }
}

}  // namespace

PendingRestore PendingRestore::of(const store::Store& later, std::string evidence) {
  return {std::move(evidence), later.revision(), durable_versions(later)};
}

LostState PendingRestore::compare_with(const store::Store& store) const {
  LostState lost{evidence, revision, {}};
  const auto current = durable_versions(store);
  for (const auto& [key, version] : versions) {
    const auto found = current.find(key);
    if (found == current.end() || found->second < version)
      lost.objects.push_back(describe_key(key));
  }
  return lost;
}

bool PendingRestore::exists(const std::string& data_dir) {
  return path_exists(pending_restore_path(data_dir));
}

PendingRestore PendingRestore::read(const std::string& data_dir) {
  auto pending = api::parse_record<PendingRestore>(
      files::read_or_empty(pending_restore_path(data_dir), 1U << 30U));
  return pending ? std::move(*pending) : PendingRestore();
}

Result<void> PendingRestore::write(const std::string& data_dir) const {
  return files::write_private(pending_restore_path(data_dir), api::record_json(*this) + "\n");
}

Result<void> PendingRestore::remove(const std::string& data_dir) {
  const std::string path = pending_restore_path(data_dir);
  if (::unlink(path.c_str()) != 0 && errno != ENOENT)
    return errno_error(errno, "failed to delete " + path);
  return files::sync_parent_directory(path);
}

// The fork comes last, because it hides that the state is older than its copies.
Task<Result<void>> announce_restore(Env env, store::Store* store, store::Revision known) {
  const store::Record fork =
      store::make_fork_record(std::max(known, store->revision()), env.clock->wall());
  const std::string restore = fmt::to_string(fork.item->modified);
  SKIFF_CO_CHECK(co_await store->commit_one({.key = kLastRestoreKey, .value = restore}));
  SKIFF_CO_TRY(const store::Page nodes,
               store->range(store::Range::prefix("/core/nodes/"), 0, 0, store::Detail::deferred));
  for (const store::ItemPtr& node : nodes.items)
    SKIFF_CO_CHECK(co_await announce_to_node(store, node->key, restore));
  SKIFF_CO_CHECK(co_await store->commit_one({.key = fork.item->key, .value = fork.item->value}));
  co_return Result<void>();
}

Result<void> archive_raft_log(const std::string& data_dir, const std::string& kept_in) {
  if (!path_exists(data_dir + "/raft")) return {};
  std::error_code ec;
  std::filesystem::remove_all(kept_in + "/raft", ec);  // the third directory is reused
  return files::rename_durably(data_dir + "/raft", kept_in + "/raft");
}

bool is_expendable_key(std::string_view key) {
  static const std::vector<store::Range> ranges = expendable_keys();
  return key.starts_with("/skiff/counters/") ||
         std::ranges::any_of(ranges, [&](const store::Range& r) { return r.contains(key); });
}

std::string describe_key(std::string_view key) {
  std::string out(key.substr(0, 1000));
  std::ranges::replace_if(
      out, [](unsigned char c) { return c < ' ' || c > '~'; }, '?');
  std::string_view rest = out;
  const std::string_view before = next_token(rest, '/');
  const std::string_view group = next_token(rest, '/');
  const std::string_view plural = next_token(rest, '/');
  if (!before.empty() || rest.empty() || group == "skiff") return '"' + out + '"';
  if (group == "core") return fmt::format("{} {}", plural, rest);
  return fmt::format("{}.{} {}", plural, group, rest);
}

std::string describe_lost_state(const LostState& lost) {
  constexpr std::size_t kMaxNamed = 20;
  std::vector<std::string> named = lost.objects;
  // skiff's own records are quoted, and go last.
  std::ranges::stable_partition(named, [](const std::string& s) { return !s.starts_with('"'); });
  named.resize(std::min(named.size(), kMaxNamed));
  std::string text =
      "the cluster's state has gone back in time, and skiff treats that as a restore";
  if (!named.empty()) {
    text +=
        fmt::format("; it lacks the later versions of {} objects ({:.600}{})", lost.objects.size(),
                    join(named, ", "), lost.objects.size() > kMaxNamed ? ", ..." : "");
  }
  return text + "; " + lost.evidence;
}

}  // namespace skiff::membership
