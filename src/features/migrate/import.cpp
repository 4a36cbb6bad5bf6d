#include "import.hpp"

#include <unistd.h>

#include <algorithm>
#include <filesystem>

#include "copies.hpp"
#include "skiff/features/backup/cluster_state.hpp"
#include "skiff/features/backup/staging_directory.hpp"
#include "skiff/lib/base/atomic_file.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/linux/file_tree.hpp"
#include "skiff/program/daemon/data_dir.hpp"
#include "skiff/program/daemon/data_dir_lock.hpp"
#include "skiff/program/daemon/data_disk.hpp"
#include "skiff/program/daemon/data_ownership.hpp"
#include "skiff/program/membership/encryption.hpp"
#include "skiff/program/membership/kubernetes_release.hpp"
#include "skiff/storage/store/history_fork.hpp"

namespace skiff::migrate {
namespace {

namespace fs = std::filesystem;

constexpr const char* kImportedEntries[] = {"node.json",    "storage",   "preload", "static",
                                            "static-pods",  "manifests", "pki",     "state.db-mark",
                                            "state.db-wal", "state.db"};

// This file exists until the import is complete, and claim_data_dir() fails meanwhile. It lists the
// entries that the import may have moved into place.
std::string marker_path(const std::string& data_dir) { return data_dir + "/importing"; }

bool entry_exists(const std::string& path) {
  std::error_code ec;
  return fs::exists(fs::symlink_status(path, ec));
}

std::vector<std::string> unfinished_entries(const std::string& data_dir) {
  const std::string marker = files::read_or_empty(marker_path(data_dir));
  std::vector<std::string> out;
  for (const char* name : kImportedEntries) {
    if (std::ranges::count(split(marker, '\n'), name) != 0) out.emplace_back(name);
  }
  return out;
}

// The data directory during an import. The destructor removes an import that is not complete.
class Destination {
 public:
  Destination(std::string data_dir, UniqueFd lock)
      : data_dir_(std::move(data_dir)), lock_(std::move(lock)) {}
  Destination(const Destination&) = delete;
  Destination& operator=(const Destination&) = delete;
  ~Destination() {
    if (!unfinished_ || !remove_entries() || !remove_marker()) return;
    const Result<daemon::DataEntries> left = daemon::list_data(data_dir_);
    const auto is_record = [](const std::string& name) {
      return name == "owner.json" || name == "disk.json";
    };
    if (left && std::ranges::all_of(left->own, is_record) && daemon::remove_data(data_dir_))
      daemon::forget_data_disk(data_dir_);
  }

  // Discards what an interrupted import has left.
  Result<void> begin(const Request& request) {
    // Another command may have filled it meanwhile, and the marker would make that unusable.
    SKIFF_CHECK(check_destination(request));
    unfinished_ = true;
    SKIFF_CHECK(remove_entries());
    return files::write_private(marker_path(data_dir_), "");
  }

  Result<void> flush() const {
    if (::syncfs(lock_.get()) == 0) return {};
    return errno_error(errno, "failed to flush the copies");
  }

  // The data directory must have none of the imported entries.
  Result<void> move_from(const std::string& stage) const {
    std::vector<std::string> names(std::begin(kImportedEntries), std::end(kImportedEntries));
    std::erase_if(names, [&](const auto& name) { return !entry_exists(stage + "/" + name); });
    SKIFF_CHECK(files::write_private(marker_path(data_dir_), join(names, "\n")));
    for (const std::string& name : names) {
      SKIFF_CHECK(files::rename_durably(stage + "/" + name, data_dir_ + "/" + name));
    }
    return {};
  }

  Result<void> complete() {
    unfinished_ = false;
    return remove_marker();
  }

 private:
  Result<void> remove_entries() const {
    for (const std::string& name : unfinished_entries(data_dir_)) {
      SKIFF_CHECK(sys::remove_tree(data_dir_ + "/" + name));
    }
    return files::sync_parent_directory(marker_path(data_dir_));
  }
  Result<void> remove_marker() const {
    SKIFF_CHECK(sys::remove_tree(marker_path(data_dir_)));
    return files::sync_parent_directory(marker_path(data_dir_));
  }

  std::string data_dir_;
  UniqueFd lock_;
  bool unfinished_ = false;
};

Task<Result<void>> stage_database(Env env, Plan* plan, std::string stage) {
  SKIFF_CO_TRY(const auto encryption, membership::Encryption::open(env, {.data_dir = stage}));
  store::SqliteOptions sqlite;
  sqlite.path = stage + "/state.db";
  sqlite.encryptor = encryption->encryptor();
  // A snapshot may be older than what clients have seen.
  std::vector<store::Record> records = to_records(
      std::move(plan->objects), store::revision_after_fork(plan->revision, env.clock->wall()));
  const store::Revision last = records.back().item->modified;
  records.emplace_back().item = membership::release_item(api::release(), last + 1);
  co_return co_await backup::build_database(env, std::move(sqlite), std::move(records), 0);
}

Result<void> write_settings(const Request& request, const Settings& settings) {
  if (settings.values.empty()) return {};
  api::Value document = api::Value::object();
  for (const auto& [name, value] : settings.values) document.set(name, value);
  return files::write_private(settings_path(request),
                              "# Written by skiff migrate.\n" + api::to_yaml(document));
}

}  // namespace

std::string settings_path(const Request& request) { return request.config + ".d/10-k3s.yaml"; }

Result<void> check_destination(const Request& request) {
  const std::vector<std::string> unfinished = unfinished_entries(request.data_dir);
  std::vector<std::string> names(std::begin(kImportedEntries), std::end(kImportedEntries));
  names.emplace_back("raft");
  for (const std::string& name : names) {
    if (!entry_exists(request.data_dir + "/" + name) || std::ranges::count(unfinished, name) != 0) {
      continue;
    }
    return Error{Code::already_exists,
                 request.data_dir + "/" + name +
                     " exists; run skiff uninstall to delete that data, or set another --data-dir"};
  }
  return {};
}

Task<Result<void>> import_plan(Env env, Request request, K3sDirectory k3s, Plan plan) {
  if (!entry_exists(marker_path(request.data_dir))) {
    SKIFF_CO_CHECK(daemon::claim_data_dir(request.data_dir));
  }
  SKIFF_CO_TRY(UniqueFd lock, co_await daemon::lock_data_dir(env.clock, request.data_dir));
  Destination destination(request.data_dir, std::move(lock));
  SKIFF_CO_CHECK(destination.begin(request));
  backup::StagingDirectory stage(request.data_dir);
  SKIFF_CO_CHECK(stage.make());
  // Only now is the space of an interrupted import free again.
  SKIFF_CO_CHECK(check_space(k3s, plan, request.data_dir));
  SKIFF_CO_CHECK(copy_files(k3s, plan, stage.path()));
  for (const auto& [name, content] : plan.keys) {
    SKIFF_CO_CHECK(files::write_private(stage.path() + "/pki/" + name, content));
  }
  const daemon::NodeRecord record{plan.node_name, plan.has_cluster() ? "sqlite" : ""};
  if (plan.has_cluster()) {
    SKIFF_CO_CHECK(co_await stage_database(env, &plan, stage.path()));
  }
  SKIFF_CO_CHECK(record.write(stage.path()));
  SKIFF_CO_CHECK(destination.flush());
  // Copying can take long.
  if (const std::string process_name = k3s.find_process_using(); !process_name.empty()) {
    co_return Error{Code::conflict,
                    "process " + process_name + " began to use " + k3s.path() + " meanwhile"};
  }
  SKIFF_CO_CHECK(check_destination(request));
  SKIFF_CO_CHECK(destination.move_from(stage.path()));
  SKIFF_CO_CHECK(write_settings(request, plan.settings));
  co_return destination.complete();
}

}  // namespace skiff::migrate
