#include "volumes/released_volumes.hpp"

#include <sys/stat.h>

#include <cerrno>
#include <cstdio>
#include <filesystem>

#include "common/node_policy.hpp"
#include "skiff/api/wellknown/local_path.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/linux/file_tree.hpp"
#include "volumes/layout.hpp"

namespace skiff::kubelet {
namespace {

namespace fs = std::filesystem;

std::string released_dir(const std::string& storage) { return storage + "/.released/"; }
std::string purging_dir(const std::string& storage) { return storage + "/.purging/"; }

// The namespace is part of the name, so that a claim cannot get another namespace's data.
std::string released_name(corev1::PersistentVolume volume, const std::string& name) {
  return volume.spec().claim_ref().namespace_() + "_" + name;
}

// Returns false if there is no such data.
Result<bool> move_back(const std::string& storage, const std::string& name,
                       const std::string& path) {
  if (!is_file_name(name)) return false;
  const std::string retained = released_dir(storage) + name;
  if (::rename(retained.c_str(), path.c_str()) == 0) {
    log::info("kubelet", "restored the retained data of a volume", {{"from", name}, {"to", path}});
    return true;
  }
  const int error = errno;
  std::error_code ec;
  if (fs::exists(path, ec)) return true;  // a concurrent call has moved it
  if (!fs::exists(retained, ec) && !ec) return false;
  return errno_error(error, "failed to move the retained data " + retained + " to " + path);
}

}  // namespace

bool is_unused_volume(corev1::PersistentVolume volume) {
  return volume.annotations()[wellknown::local_path::kDirectory] == wellknown::local_path::kUnused;
}

Result<void> release_volume(const std::string& storage, corev1::PersistentVolume volume,
                            bool retain) {
  // Derive the path from the name, which has no slash. Never trust the path in the PV.
  const std::string path = storage + "/" + volume.name();
  const std::string name = released_name(volume, volume.name());
  const std::string retained = released_dir(storage) + name;
  std::error_code ec;
  if (!retain || !is_file_name(name)) return sys::remove_tree(path);
  if (!fs::exists(path, ec)) {
    // It is released already, its data is lost, or no pod has used it.
    if (fs::exists(retained, ec)) return {};
    // Data that cannot be restored stays where it is, and expires.
    if (!restore_volume(storage, volume)) return {};
    if (!fs::exists(path, ec) && !make_directory(path, 0777, -1)) return {};
  }
  // Data from an earlier deletion of this volume stays until it expires.
  std::string earlier = retained;
  while (fs::exists(earlier, ec)) earlier += "~";
  if (earlier != retained) fs::rename(retained, earlier, ec);
  const std::string directory = released_dir(storage);
  if ((::mkdir(directory.c_str(), 0700) == 0 || errno == EEXIST) &&
      ::rename(path.c_str(), retained.c_str()) == 0) {
    return {};
  }
  // Deleting a claim must be able to free a full disk.
  if (errno == ENOSPC || errno == EDQUOT) return sys::remove_tree(path);
  return errno_error(errno, "failed to move " + path + " to " + retained);
}

Result<void> restore_volume(const std::string& storage, corev1::PersistentVolume volume) {
  const std::string path = storage + "/" + volume.name();
  std::error_code ec;
  if (fs::exists(path, ec)) return {};
  for (const std::string& name : restorable_names(volume)) {
    SKIFF_TRY(const bool restored, move_back(storage, name, path));
    if (restored) return {};
  }
  if (!is_unused_volume(volume)) {
    return Error{Code::not_found, "the data of volume " + volume.name() + " is missing: " + path +
                                      " does not exist; put the directory back, or create it to "
                                      "start with an empty volume"};
  }
  const auto& source = volume.annotations()[wellknown::local_path::kRestoreFrom];
  if (source.empty()) return {};
  return Error{Code::not_found,
               "failed to restore volume " + source +
                   ": this node does not retain its data for this namespace; to start with an "
                   "empty volume, remove the annotation " +
                   wellknown::local_path::kRestoreFrom + " from PersistentVolume " + volume.name()};
}

std::vector<std::string> restorable_names(corev1::PersistentVolume volume) {
  std::vector<std::string> out{released_name(volume, volume.name())};
  const auto& source = volume.annotations()[wellknown::local_path::kRestoreFrom];
  if (is_unused_volume(volume) && !source.empty()) out.push_back(released_name(volume, source));
  return out;
}

std::vector<ReleasedVolume> list_released_volumes(const std::string& storage) {
  std::vector<ReleasedVolume> out;
  std::error_code ec;
  if (storage.empty()) return out;
  for (const auto& entry : fs::directory_iterator(released_dir(storage), ec)) {
    struct stat status {};
    if (::lstat(entry.path().c_str(), &status) != 0 || !S_ISDIR(status.st_mode)) continue;
    if (entry.path().filename().string().find("_pvc-") == std::string::npos) continue;
    out.push_back({entry.path().filename(), WallTime(std::chrono::seconds(status.st_ctime))});
  }
  std::ranges::sort(out, {}, &ReleasedVolume::released_at);
  return out;
}

Result<void> purge_released_volume(const std::string& storage, const std::string& name) {
  const std::string retained = released_dir(storage) + name;
  const std::string directory = purging_dir(storage);
  const std::string purge_path = directory + name;
  const bool moved = (::mkdir(directory.c_str(), 0700) == 0 || errno == EEXIST) &&
                     ::rename(retained.c_str(), purge_path.c_str()) == 0;
  if (!moved && errno == ENOENT) return {};
  // A full disk may have no space for the rename. Only then is the data removed in place.
  if (!moved && errno != ENOSPC && errno != EDQUOT) {
    return errno_error(errno, "failed to move " + retained + " to " + purge_path);
  }
  SKIFF_CHECK(sys::remove_tree(moved ? purge_path : retained));
  log::info("kubelet", "removed the retained data of a deleted volume", {{"volume", name}});
  return {};
}

Result<void> finish_purges(const std::string& storage) {
  if (storage.empty()) return {};
  return sys::remove_tree(purging_dir(storage));
}

}  // namespace skiff::kubelet
