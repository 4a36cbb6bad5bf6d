#include "volumes/released_volumes.hpp"

#include <sys/stat.h>

#include <filesystem>

#include "skiff/api/local_path.hpp"
#include "skiff/api/views/core.hpp"
#include "skiff/base/log.hpp"
#include "skiff/linux/file_tree.hpp"
#include "volumes/layout.hpp"

namespace skiff::kubelet {
namespace {

namespace fs = std::filesystem;

std::string released_dir(const std::string& storage) { return storage + "/.released/"; }
std::string purging_dir(const std::string& storage) { return storage + "/.purging/"; }

// The namespace is part of the name, so that a claim cannot get another namespace's data.
std::string released_name(const api::Object& volume, const std::string& name) {
  return api::corev1::PersistentVolume(volume.root()).spec().claim_ref().namespace_() + "_" + name;
}

bool purge(const std::string& storage, const std::string& name) {
  std::error_code ec;
  fs::create_directory(purging_dir(storage), ec);
  // A full disk may have no space for the rename. Only then is the data removed in place.
  fs::rename(released_dir(storage) + name, purging_dir(storage) + name, ec);
  const Result<void> removed =
      sys::remove_tree((ec ? released_dir(storage) : purging_dir(storage)) + name);
  if (removed) {
    log::info("kubelet", "removed the retained data of a deleted volume", {{"volume", name}});
  } else {
    log::warn("kubelet", "failed to remove the retained data of a deleted volume",
              {{"error", removed.error()}});
  }
  return removed.has_value();
}

}  // namespace

Result<void> release_volume(const std::string& storage, const api::Object& volume, bool retain) {
  // Derive the path from the name, which has no slash. Never trust the path in the PV.
  const std::string path = storage + "/" + volume.name();
  const std::string name = released_name(volume, volume.name());
  const std::string retained = released_dir(storage) + name;
  std::error_code ec;
  if (!retain || name.find('/') != std::string::npos) return sys::remove_tree(path);
  if (fs::exists(retained, ec)) return sys::remove_tree(path);
  // A volume that no pod has used has no directory, or its data is still that of its predecessor.
  const bool complete = restore_volume(storage, volume).has_value();
  if (!fs::exists(path, ec) && (!complete || !make_directory(path, 0777, -1))) return {};
  if (make_directory(released_dir(storage), 0700, -1)) fs::rename(path, retained, ec);
  return sys::remove_tree(path);  // if there was no space for the rename
}

Result<void> restore_volume(const std::string& storage, const api::Object& volume) {
  const std::string& source = volume.annotations()[api::local_path::kRestoreFrom].as_string();
  const std::string path = storage + "/" + volume.name();
  std::error_code ec;
  if (source.empty() || fs::exists(path, ec)) return {};
  const std::string name = released_name(volume, source);
  if (name.find('/') == std::string::npos) fs::rename(released_dir(storage) + name, path, ec);
  if (fs::exists(path, ec)) return {};
  return Error{Code::not_found,
               "failed to restore volume " + source +
                   ": this node does not retain its data for this namespace; to start with an "
                   "empty volume, remove the annotation " +
                   api::local_path::kRestoreFrom + " from PersistentVolume " + volume.name()};
}

std::vector<ReleasedVolume> list_released_volumes(const std::string& storage) {
  std::vector<ReleasedVolume> out;
  std::error_code ec;
  if (storage.empty()) return out;
  for (const auto& entry : fs::directory_iterator(released_dir(storage), ec)) {
    struct stat status {};
    if (::lstat(entry.path().c_str(), &status) != 0) continue;
    out.push_back({entry.path().filename(), WallTime(std::chrono::seconds(status.st_ctime))});
  }
  std::ranges::sort(out, {}, &ReleasedVolume::released_at);
  return out;
}

void purge_released_volumes(const std::string& storage, WallTime released_before) {
  // Left by an interrupted purge.
  if (!storage.empty()) (void)sys::remove_tree(purging_dir(storage));
  for (const ReleasedVolume& volume : list_released_volumes(storage)) {
    if (volume.released_at < released_before) purge(storage, volume.name);
  }
}

bool purge_oldest_released_volume(const std::string& storage) {
  return std::ranges::any_of(list_released_volumes(storage),
                             [&](const ReleasedVolume& v) { return purge(storage, v.name); });
}

}  // namespace skiff::kubelet
