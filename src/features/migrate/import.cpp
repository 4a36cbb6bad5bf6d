#include "import.hpp"

#include <fcntl.h>
#include <sys/file.h>
#include <unistd.h>

#include <filesystem>
#include <set>

#include "add_ons.hpp"
#include "skiff/backup/cluster_state.hpp"
#include "skiff/backup/staging_directory.hpp"
#include "skiff/base/atomic_file.hpp"
#include "skiff/base/files.hpp"
#include "skiff/linux/tree_copy.hpp"
#include "skiff/membership/encryption.hpp"
#include "skiff/process/data_dir.hpp"
#include "skiff/process/data_ownership.hpp"
#include "skiff/process/process.hpp"

namespace skiff::migrate {
namespace {

namespace fs = std::filesystem;

// In the order in which they are moved into place: the database marks the import as complete.
constexpr const char* kImportedEntries[] = {"storage", "preload",       "static",       "manifests",
                                            "pki",     "state.db-mark", "state.db-wal", "state.db"};

using EntryFilter = std::function<bool(const std::string& relative_path)>;

// Copies k3s' directory `name`, if it exists.
Result<void> copy_directory(const K3sDirectory& k3s, const std::string& name, const std::string& to,
                            const EntryFilter& wanted) {
  if (!k3s.has(name)) return {};
  std::error_code ec;
  const std::string from = fs::canonical(k3s.path() + "/" + name, ec).string();
  if (ec) return errno_error(ec.value(), "failed to resolve " + k3s.path() + "/" + name);
  return sys::copy_tree(from, to, [&](const sys::TreeEntry& entry) -> Result<sys::Transfer> {
    return wanted(entry.path) ? sys::Transfer::copy : sys::Transfer::skip;
  });
}

Result<void> stage_volumes(const K3sDirectory& k3s, const Plan& plan, const std::string& stage) {
  std::set<std::string> entries;
  for (const auto& [volume, entry] : plan.volumes) entries.insert(entry);
  const std::string storage = stage + "/storage/";
  SKIFF_CHECK(copy_directory(k3s, "storage", storage, [&](const std::string& path) {
    return entries.contains(path.substr(0, path.find('/')));
  }));
  for (const auto& [volume, entry] : plan.volumes) {
    SKIFF_CHECK(files::rename_durably(storage + entry, storage + volume));
  }
  return {};
}

Result<void> stage_files(const K3sDirectory& k3s, const Plan& plan, const std::string& stage) {
  SKIFF_CHECK(stage_volumes(k3s, plan, stage));
  // A .txt file lists images to pull, and hidden files are k3s' own.
  SKIFF_CHECK(copy_directory(k3s, "agent/images", stage + "/preload", [](const std::string& path) {
    return !path.starts_with('.') && !path.ends_with(".txt");
  }));
  if (!plan.has_cluster()) return {};
  SKIFF_CHECK(copy_directory(k3s, "server/manifests", stage + "/manifests",
                             [](const std::string& path) { return !is_packaged_file(path); }));
  SKIFF_CHECK(copy_directory(k3s, "server/static", stage + "/static", [](const std::string& path) {
    return !is_packaged_file(fs::path(path).filename().string());
  }));
  for (const auto& [name, content] : plan.keys) {
    SKIFF_CHECK(files::write_private(stage + "/pki/" + name, content));
  }
  return {};
}

Task<Result<void>> stage_database(Env env, Plan* plan, std::string stage) {
  const std::vector<std::string> flags{"--data-dir", stage};
  SKIFF_CO_TRY(const process::ServerOptions options, process::parse_server_options(flags));
  SKIFF_CO_TRY(const auto encryption, membership::Encryption::open(env, options));
  store::SqliteOptions sqlite;
  sqlite.path = stage + "/state.db";
  sqlite.encryptor = encryption->encryptor();
  // A snapshot may be older than what clients have seen.
  std::vector<store::Record> records =
      to_records(std::move(plan->objects), plan->revision + backup::kRevisionBump);
  co_return co_await backup::build_database(env, std::move(sqlite), std::move(records), 0);
}

Result<void> write_settings(const Request& request, const Settings& settings) {
  if (settings.values.empty()) return {};
  api::Value document = api::Value::object();
  for (const auto& [name, value] : settings.values) document.set(name, value);
  return files::write_private(settings_path(request),
                              "# Written by skiff migrate.\n" + api::to_yaml(document));
}

Result<void> move_into_place(const std::string& stage, const std::string& data_dir,
                             const process::NodeRecord& record) {
  SKIFF_CHECK(record.write(data_dir));
  for (const std::string name : kImportedEntries) {
    if (::access((stage + "/" + name).c_str(), F_OK) != 0) continue;
    SKIFF_CHECK(files::rename_durably(stage + "/" + name, data_dir + "/" + name));
  }
  return {};
}

}  // namespace

std::string settings_path(const Request& request) { return request.config + ".d/10-k3s.yaml"; }

Result<void> check_destination(const Request& request) {
  const auto exists = [](const std::string& path) {
    std::error_code ec;
    return fs::exists(fs::symlink_status(path, ec));
  };
  std::vector<std::string> names(std::begin(kImportedEntries), std::end(kImportedEntries));
  names.insert(names.end(), {"node.json", "raft"});
  for (const std::string& name : names) {
    if (!exists(request.data_dir + "/" + name)) continue;
    return Error{Code::already_exists,
                 request.data_dir + "/" + name +
                     " exists; run skiff uninstall to delete that data, or set another --data-dir"};
  }
  return {};
}

Task<Result<void>> import_plan(Env env, Request request, K3sDirectory k3s, Plan plan) {
  process::raise_file_limit();
  SKIFF_CO_CHECK(process::claim_data_dir(request.data_dir));
  const UniqueFd directory(::open(request.data_dir.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
  if (!directory || ::flock(directory.get(), LOCK_EX | LOCK_NB) != 0) {
    co_return errno_error(errno, "failed to lock " + request.data_dir);
  }
  backup::StagingDirectory stage(request.data_dir);
  SKIFF_CO_CHECK(stage.make());
  SKIFF_CO_CHECK(stage_files(k3s, plan, stage.path()));
  const process::NodeRecord record{plan.node_name, plan.has_cluster() ? "sqlite" : ""};
  if (plan.has_cluster()) {
    std::string staged = stage.path();
    SKIFF_CO_CHECK(co_await stage_database(env, &plan, std::move(staged)));
  }
  if (::syncfs(directory.get()) != 0) co_return errno_error(errno, "failed to flush the copies");
  // Copying can take long.
  if (const std::string user = k3s.find_user(); !user.empty()) {
    co_return Error{Code::conflict,
                    "process " + user + " began to use " + k3s.path() + " meanwhile"};
  }
  SKIFF_CO_CHECK(check_destination(request));
  SKIFF_CO_CHECK(write_settings(request, plan.settings));
  co_return move_into_place(stage.path(), request.data_dir, record);
}

}  // namespace skiff::migrate
