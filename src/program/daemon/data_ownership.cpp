#include "skiff/program/daemon/data_ownership.hpp"

#include <sys/mount.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <filesystem>
#include <functional>

#include "skiff/api/record.hpp"
#include "skiff/lib/base/atomic_file.hpp"
#include "skiff/lib/base/file_integrity.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/stored_formats.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/linux/cgroup.hpp"
#include "skiff/lib/linux/file_tree.hpp"
#include "skiff/lib/linux/host_changes.hpp"
#include "skiff/program/cmdutil/paths.hpp"
#include "skiff/program/daemon/data_dir_lock.hpp"
#include "skiff/program/daemon/data_disk.hpp"
#include "skiff/program/daemon/node_state.hpp"
#include "skiff/program/daemon/protected_files.hpp"

namespace skiff::daemon {
namespace {

constexpr std::string_view kOwnerFile = "owner.json";

// Everything that skiff creates directly in a data directory. e2e.host_state compares this list
// with the paths in the source.
constexpr std::string_view kDataEntries[] = {
    "agent.json",
    "audit",
    "before-upgrade",
    "cni",
    "copies",
    "cri-socket",
    "created-snapshots",
    "crashes",
    "damaged",
    "disk.json",
    "generalized",
    "host-changes",
    "images",
    "images.lock",
    "importing",
    "ipv6-only",
    "kubeconfig",
    "kubelet",
    "logs",
    "manifests",
    "manifests.json",
    "node.json",
    "offline",
    "owner.json",
    "pki",
    "pod-range",
    "preload",
    "probation",
    "raft",
    "reserve",
    "restoring",
    "rolled-back",
    "run",
    "runtime",
    "server.json",
    "servers",
    "snapshot-checksums",
    "snapshots",
    "state.db",
    "state.db-forked",
    "state.db-journal",
    "state.db-mark",
    "state.db-next",
    "state.db-restored",
    "state.db-shm",
    "state.db-wal",
    "state.db.new-journal",
    "state.db.new-wal",
    "static",
    "static-pods",
    "storage",
    "uploaded-snapshots",
};

// What an administrator puts into a data directory, and is the same on each machine of a fleet.
constexpr std::string_view kPreloadedEntries[] = {
    "images", "kubelet/config.json", "kubelet/seccomp", "manifests", "preload",
    "static", "static-pods",
};

// The directories from which a running skiff removes whatever it does not know.
constexpr std::string_view kCleanedDirectories[] = {
    "images/blobs", "images/checksums",   "images/ingest",     "images/layers",
    "kubelet/pods", "runtime/containers", "runtime/sandboxes",
};

// Includes temporary files, and the files that a restore has replaced.
bool is_data_entry(const std::string& data_dir, std::string_view name) {
  if (name.starts_with("saving-"))
    return parse_integer(name.substr(7, name.find('.') - 7)).has_value();
  std::error_code ec;
  const bool is_file = std::filesystem::is_regular_file(data_dir + "/" + std::string(name), ec);
  name = name.substr(0, name.find(".replaced-"));
  for (const std::string_view suffix : {".part", ".new"}) {
    if (is_file && name.ends_with(suffix)) name.remove_suffix(suffix.size());
  }
  return std::ranges::count(kDataEntries, name) != 0;
}

// A cluster takes over a supplied CA and a restored snapshot, and adds its own secrets to them.
bool is_taken_over(std::string_view name) { return name == "pki" || name.starts_with("state.db"); }

Result<void> check_no_foreign_files(const std::string& data_dir) {
  // Uninstalling keeps the image store if its directory was there first, such as a mount point.
  const bool has_image_store = cmdutil::path_exists(data_dir + "/images/builtin") &&
                               cmdutil::path_exists(data_dir + "/images/packed");
  for (const std::string_view name : kCleanedDirectories) {
    if (has_image_store && name.starts_with("images/")) continue;
    const std::string path = data_dir + "/" + std::string(name);
    SKIFF_TRY(const std::vector<std::string> inside, files::list(path));
    if (inside.empty()) continue;
    return invalid(path + " holds files that skiff did not create and would delete; move them, " +
                   "or choose another --data-dir");
  }
  return {};
}

std::string owner_path(const std::string& data_dir) {
  return data_dir + "/" + std::string(kOwnerFile);
}

// The state of the directory before skiff first used it.
struct Ownership {
  std::vector<std::string> created;  // the directory and its ancestors, the outermost last
  std::vector<std::string> found;    // entries that have one of skiff's names
  std::int64_t mode = 0700;

  void json_fields(api::JsonFields& f) {
    f("mode", mode);
    f("created", created);
    f("found", found);
  }
};

// Returns nothing if skiff has never used the directory.
std::optional<Ownership> read_ownership(const std::string& data_dir) {
  if (const Result<std::string> text = read_protected(owner_path(data_dir))) {
    if (auto ownership = api::parse_record<Ownership>(*text)) return *ownership;
  }
  // The record is lost only if it lists no entries, or if the node is older than such records.
  if (cmdutil::path_exists(data_dir + "/node.json")) return Ownership();
  return std::nullopt;
}

Result<void> write_ownership(const std::string& data_dir, const Ownership& ownership) {
  files::AtomicFile file(owner_path(data_dir));
  SKIFF_CHECK(file.open());
  const std::string json = formats::kOwnerRecord.with_version(api::record_json(ownership));
  SKIFF_CHECK(file.write(files::with_checksum(json) + "\n"));
  if (!ownership.found.empty()) SKIFF_CHECK(file.sync());
  return file.commit();
}

// `directory` may be a symlink: the kernel lists mounts by their real paths.
Result<std::vector<std::string>> mounts_below(const std::string& directory) {
  std::error_code ec;
  const std::string real = std::filesystem::weakly_canonical(directory, ec).string();
  if (ec) return errno_error(ec.value(), "failed to resolve " + directory);
  SKIFF_TRY(const std::string text, files::read("/proc/self/mountinfo", 64U << 20U));
  std::vector<std::string> found;
  for (sys::MountEntry& mount : sys::parse_mountinfo(text)) {
    if (mount.mount_point.starts_with(real + "/")) found.push_back(std::move(mount.mount_point));
  }
  return found;
}

// Deleting a mounted directory would delete the files of another file system.
Result<void> remove_data_entry(const std::string& path) {
  std::error_code ec;
  if (!std::filesystem::is_symlink(path, ec)) {
    do {
      SKIFF_CHECK(unmount_below(path));
    } while (::umount2(path.c_str(), MNT_DETACH | UMOUNT_NOFOLLOW) == 0);
    if (errno != EINVAL && errno != ENOENT) return errno_error(errno, "failed to unmount " + path);
  }
  return sys::remove_tree(path);
}

// The files that mark the directory go last, so that an interrupted removal can be repeated.
Result<void> remove_data_entries(const std::string& data_dir, std::vector<std::string> names) {
  for (const std::string_view last : {std::string_view("node.json"), kOwnerFile}) {
    std::ranges::stable_partition(names, [&](const auto& name) { return name != last; });
  }
  for (const std::string& name : names) SKIFF_CHECK(remove_data_entry(data_dir + "/" + name));
  return {};
}

Result<void> make_owned_data_dir(const std::string& data_dir) {
  if (cmdutil::path_exists(data_dir + "/importing")) {
    return Error{Code::conflict, "the import into " + data_dir +
                                     " is not complete; run skiff migrate again, or skiff "
                                     "uninstall to delete it"};
  }
  SKIFF_CHECK(check_data_dir_formats(data_dir));
  if (read_ownership(data_dir)) return make_data_dir(data_dir);
  SKIFF_CHECK(check_no_foreign_files(data_dir));
  Ownership ownership;
  ownership.created = sys::missing_directories(data_dir);
  if (struct stat status{}; ::stat(data_dir.c_str(), &status) == 0) {
    ownership.mode = status.st_mode & 07777;
  }
  SKIFF_CHECK(make_data_dir(data_dir));
  SKIFF_TRY(const std::vector<std::string> names, files::list(data_dir));
  for (const std::string& name : names) {
    if (is_data_entry(data_dir, name) && !is_taken_over(name) && name != kOwnerFile) {
      ownership.found.push_back(name);
    }
  }
  const Result<void> written = write_ownership(data_dir, ownership);
  return ownership.found.empty() ? Result<void>() : written;
}

}  // namespace

Result<void> claim_data_dir(const std::string& data_dir) {
  SKIFF_CHECK(check_data_disk(data_dir));
  SKIFF_CHECK(make_owned_data_dir(data_dir));
  record_data_disk(data_dir);
  return {};
}

Result<DataEntries> list_data(const std::string& data_dir) {
  const std::optional<Ownership> ownership = read_ownership(data_dir);
  SKIFF_TRY(const std::vector<std::string> names, files::list(data_dir));
  DataEntries out;
  for (const std::string& name : names) {
    const bool own = ownership && is_data_entry(data_dir, name) &&
                     std::ranges::count(ownership->found, name) == 0;
    (own ? out.own : out.foreign).push_back(name);
  }
  return out;
}

Result<void> remove_data(const std::string& data_dir) {
  const std::optional<Ownership> ownership = read_ownership(data_dir);
  if (!ownership) return {};
  SKIFF_TRY(const DataEntries entries, list_data(data_dir));
  SKIFF_CHECK(remove_data_entries(data_dir, entries.own));
  // An entry that skiff shared with the administrator may hold the cluster's files.
  if (std::ranges::none_of(entries.foreign, std::bind_front(is_data_entry, data_dir))) {
    ::chmod(data_dir.c_str(), static_cast<mode_t>(ownership->mode));
  }
  for (const std::string& directory : ownership->created) ::rmdir(directory.c_str());
  return {};
}

Result<DataEntries> list_node_state(const std::string& data_dir) {
  SKIFF_TRY(DataEntries entries, list_data(data_dir));
  const auto is_preloaded = [](const std::string& name) {
    return name == kOwnerFile || std::ranges::count(kPreloadedEntries, name) != 0;
  };
  std::erase_if(entries.own, is_preloaded);
  std::erase_if(entries.foreign, is_preloaded);
  if (std::erase(entries.own, "kubelet") == 0) return entries;
  SKIFF_TRY(const std::vector<std::string> names, files::list(data_dir + "/kubelet"));
  for (const std::string& name : names) {
    if (!is_preloaded("kubelet/" + name)) entries.own.push_back("kubelet/" + name);
  }
  return entries;
}

Result<void> remove_node_state(const std::string& data_dir) {
  SKIFF_TRY(const DataEntries entries, list_node_state(data_dir));
  return remove_data_entries(data_dir, entries.own);
}

Result<void> unmount_below(const std::string& directory) {
  SKIFF_TRY(std::vector<std::string> found, mounts_below(directory));
  // The newest first, because it may hide an older one.
  for (auto point = found.rbegin(); point != found.rend(); ++point) {
    ::umount2(point->c_str(), MNT_DETACH | UMOUNT_NOFOLLOW);
  }
  SKIFF_TRY(found, mounts_below(directory));
  if (found.empty()) return {};
  return Error{Code::conflict, "failed to unmount " + found.front() + "; unmount it and try again"};
}

}  // namespace skiff::daemon
