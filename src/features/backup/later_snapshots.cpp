#include "later_snapshots.hpp"

#include <filesystem>
#include <set>

#include "encrypted_snapshot.hpp"
#include "skiff/features/backup/staging_directory.hpp"
#include "skiff/lib/base/isolated_calls.hpp"
#include "skiff/program/membership/certificates.hpp"
#include "skiff/program/membership/cluster_pki.hpp"
#include "snapshot.hpp"

namespace skiff::backup {
namespace {

// The keys that were written or deleted between the state at `revision`, which has `keys`, and the
// snapshot. Holds no values.
Result<std::set<std::string>> keys_changed_in(const std::string& path, const RestoreRequest& r,
                                              std::set<std::string> keys,
                                              store::Revision revision) {
  StagingDirectory stage(r.data_dir);
  if (is_encrypted(path)) SKIFF_CHECK(stage.make());
  SKIFF_TRY(const std::string file, unpack_snapshot(path, r.passphrase_file, stage.path()));
  const auto compare = [&](const store::Record& record) {
    keys.erase(record.item->key);
    if (record.item->modified > revision) keys.insert(record.item->key);
  };
  SKIFF_CHECK(store::load_snapshot(file, {"", std::make_shared<store::KeepEncrypted>()}, compare));
  std::erase_if(keys, membership::is_expendable_key);
  return keys;
}

}  // namespace

std::vector<ListedSnapshot> snapshots_after(const std::string& directory, store::Revision after) {
  std::vector<ListedSnapshot> found;
  for (const std::string& name : list_snapshots(directory)) {
    const std::optional<SnapshotName> parsed = SnapshotName::parse(name);
    if (parsed && parsed->revision > after)
      found.push_back({fmt::format("{}/{}", directory, name), parsed->revision});
  }
  std::ranges::sort(found, [](const ListedSnapshot& a, const ListedSnapshot& b) {
    return std::tie(a.revision, a.path) > std::tie(b.revision, b.path);
  });
  return found;
}

bool may_be_own(const ListedSnapshot& snapshot, const std::string& data_dir) {
  const Result<std::string> cluster = membership::read_permanent_id(data_dir + "/pki");
  if (!cluster) return true;
  if (snapshot.path.ends_with(kEncryptedSuffix))
    return snapshot.path.ends_with(snapshot_owner("", *cluster) + std::string(kEncryptedSuffix));
  const Result<store::SnapshotInfo> info = store::check_snapshot(snapshot.path);
  return !info || info->cluster == *cluster;
}

Result<std::string> unpack_snapshot(const std::string& path, const std::string& passphrase_file,
                                    const std::string& stage) {
  if (!is_encrypted(path)) return path;
  if (passphrase_file.empty()) return bad_request(path + " needs its passphrase file");
  SKIFF_TRY(const Passphrase passphrase, read_passphrase(passphrase_file, false));
  SKIFF_CHECK(decrypt_snapshot(path, passphrase, stage));
  return stage + "/state.snapshot";
}

Task<std::optional<membership::LostState>> find_later_snapshot(Env env, RestoreRequest request,
                                                               const store::Store* store,
                                                               store::Revision revision) {
  constexpr Duration kListingTime = 10s;  // the directory may be a network mount
  IsolatedCalls calls(env);
  const auto list = [directory = request.path, revision]() -> Result<std::vector<ListedSnapshot>> {
    return snapshots_after(directory, revision);
  };
  const auto later = co_await calls.run("list snapshots", kListingTime, list);
  if (!later) log::warn("backup", "failed to list the snapshots", {{"error", later.error()}});
  if (!later || later->empty()) co_return std::nullopt;
  const Result<store::Page> page = store->range({}, 0, 0, store::Detail::deferred);
  if (!page) co_return std::nullopt;
  std::set<std::string> keys;
  for (const store::ItemPtr& item : page->items) {
    if (item->created <= revision) keys.insert(item->key);
  }
  co_return co_await env.blocking->run([&]() -> std::optional<membership::LostState> {
    for (const ListedSnapshot& snapshot : *later) {
      if (!may_be_own(snapshot, request.data_dir)) continue;
      membership::LostState lost{"a later state is in " + snapshot.path, snapshot.revision, {}};
      const auto changed = keys_changed_in(snapshot.path, request, keys, revision);
      // A crash loses Events and Leases, but then the store continues above their revisions.
      if (changed ? !changed->empty() : snapshot.revision > page->revision) {
        if (changed)
          std::ranges::transform(*changed, std::back_inserter(lost.objects),
                                 membership::describe_key);
        return lost;
      }
      if (changed) break;
    }
    return std::nullopt;
  });
}

}  // namespace skiff::backup
