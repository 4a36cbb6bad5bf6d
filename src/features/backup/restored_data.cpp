#include "restored_data.hpp"

#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <filesystem>

#include "data_archive.hpp"
#include "paused_pods.hpp"
#include "restore.hpp"
#include "skiff/api/editors/core.hpp"
#include "skiff/api/wellknown/local_path.hpp"
#include "skiff/api/wellknown/volume_path.hpp"
#include "skiff/lib/base/atomic_file.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/lib/linux/file_tree.hpp"
#include "skiff/node/runtime/imported_images.hpp"
#include "skiff/program/cmdutil/paths.hpp"

namespace skiff::backup {
namespace {

constexpr const char* kDataStage = "/.restoring";

LayerPart layer_part_in_store(const std::string& path) {
  if (!path.starts_with("layers/")) return std::nullopt;
  using enum runtime::MarkerConverter::Part;
  return std::ranges::count(path, '/') == 1 ? root : content;
}

Error unexpected_entry(const std::string& path) {
  return invalid("the snapshot has the unexpected entry " + path);
}

// Returns false if the entry is not below `prefix`.
bool remove_prefix(sys::TreeEntry& entry, std::string_view prefix) {
  if (!entry.path.starts_with(prefix)) return false;
  entry.path.erase(0, prefix.size());
  if (entry.hard_link_target.starts_with(prefix)) entry.hard_link_target.erase(0, prefix.size());
  return true;
}

Result<void> sync_disk_of(const std::string& directory) {
  const UniqueFd fd(::open(directory.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
  if (fd && ::syncfs(fd.get()) == 0) return {};
  return errno_error(errno, "failed to write " + directory);
}

}  // namespace

void remove_staged_data(const std::string& data_dir) {
  for (const char* directory : {"/storage", "/images"}) {
    const std::string stage = data_dir + directory + kDataStage;
    if (!cmdutil::path_exists(stage)) continue;
    log::warn("backup", "removing the files of a restore that was interrupted", {{"path", stage}});
    if (const Result<void> removed = sys::remove_tree(stage); !removed)
      log::warn("backup", "failed to remove them", {{"error", removed.error()}});
  }
}

RestoredData::~RestoredData() {
  for (const std::string& stage : stages_) {
    if (const Result<void> removed = sys::remove_tree(stage); !removed)
      print_err("warning: {}\n", removed.error().message);
  }
  for (auto it = created_.rbegin(); it != created_.rend(); ++it) ::rmdir(it->c_str());
}

Result<void> RestoredData::make_directory(const std::string& path) {
  if (cmdutil::path_exists(path)) return {};
  if (const std::string parent = std::filesystem::path(path).parent_path(); !parent.empty())
    SKIFF_CHECK(make_directory(parent));
  SKIFF_CHECK(files::make_private_directory(path));
  created_.push_back(path);
  return {};
}

// Inside `directory`, which may be a disk of its own.
Result<std::string> RestoredData::make_stage(const std::string& directory) {
  SKIFF_CHECK(make_directory(directory));
  const std::string stage = directory + kDataStage;
  SKIFF_CHECK(sys::remove_tree(stage));  // left by a command that was killed
  SKIFF_CHECK(files::make_private_directory(stage));
  return stages_.emplace_back(stage);
}

Result<void> RestoredData::extract(ByteSource archive) {
  SKIFF_TRY(const auto reader, ArchiveReader::open(std::move(archive), Compression::zstd));
  std::optional<LiveTreeExtractor> volumes;
  std::optional<TreeExtractor> images;
  for (;;) {
    SKIFF_TRY(std::optional<sys::TreeEntry> entry, reader->next());
    if (!entry) return images ? images->finish() : Result<void>();
    if (remove_prefix(*entry, kVolumesPrefix)) {
      if (!volumes) {
        SKIFF_TRY(const std::string stage, make_stage(storage_));
        staged_volumes_ = stage + "/volumes";
        SKIFF_TRY(volumes, LiveTreeExtractor::create(staged_volumes_, stage + "/first"));
      }
      SKIFF_CHECK(volumes->add_first(*entry, *reader));
    } else if (volumes && entry->path.starts_with(kChangesPrefix)) {
      SKIFF_CHECK(volumes->add_changes([&] { return reader->read(); }));
    } else if (remove_prefix(*entry, kImagesPrefix)) {
      if (!images) {
        SKIFF_TRY(const std::string stage, make_stage(images_));
        staged_images_ = stage + "/images";
        SKIFF_TRY(images, TreeExtractor::create(staged_images_, layer_part_in_store));
      }
      // The store follows links outside its layers.
      const bool is_in_layer =
          layer_part_in_store(entry->path) == runtime::MarkerConverter::Part::content;
      if (!is_in_layer && !S_ISDIR(entry->mode) && !S_ISREG(entry->mode))
        return unexpected_entry(entry->path);
      SKIFF_CHECK(images->add(*entry, *reader));
    } else {
      return unexpected_entry(entry->path);
    }
  }
}

Result<void> RestoredData::adopt(const SnapshotContents& contents, ClusterState& state) {
  namespace fs = std::filesystem;
  using api::corev1::PersistentVolume;
  if (!contents.images_failure.empty()) staged_images_.clear();  // only a part is there
  std::set<std::string> listed;
  for (const VolumeEntry& volume : contents.volumes) listed.insert(volume.name);
  Uids uids;
  edit_objects<PersistentVolume>(state, [&](api::Document<PersistentVolume>& volume) {
    const std::string name = volume->name();
    std::error_code ec;
    if (!is_local_path(*volume) || !listed.contains(name) || staged_volumes_.empty() ||
        name.starts_with('.') || name.contains('/') ||
        !fs::is_directory(fs::symlink_status(staged_volumes_ + "/" + name, ec))) {
      return;
    }
    listed.erase(name);
    volumes_.push_back(name);
    uids.insert(volume->uid());
    const std::string path = storage_ + "/" + name;
    const std::string former = wellknown::volume_path(volume->spec());
    if (cmdutil::path_exists(former) && !fs::equivalent(former, path, ec))
      left_in_place_.push_back(former);
    if (volume->spec().has_local()) {
      volume.edit().spec().local().set_path(path);
    } else {
      volume.edit().spec().host_path().set_path(path);
    }
  });
  if (!listed.empty()) return invalid("the snapshot lists, but lacks, volume " + *listed.begin());
  if (!is_any_active(data_dir_, pods_using(data_dir_, uids))) return {};
  return Error{Code::conflict,
               "failed to replace the volumes: pods still use them; scale their workloads to zero "
               "before you stop the server, or run skiff uninstall --keep-data; to restore only "
               "the objects, use --keep-volumes"};
}

std::vector<std::string> RestoredData::find_absent(ClusterState& state,
                                                   const std::string& node) const {
  using api::corev1::PersistentVolume;
  namespace local_path = wellknown::local_path;
  std::vector<std::string> out;
  edit_objects<PersistentVolume>(state, [&](api::Document<PersistentVolume>& volume) {
    const auto& owner = volume->labels()[local_path::kNode];
    const VolumeEntry entry = volume_entry(*volume);
    if (is_local_path(*volume) && (node.empty() || owner == node) &&
        volume->annotations()[local_path::kDirectory] != local_path::kUnused &&
        !cmdutil::path_exists(wellknown::volume_path(volume->spec())) &&
        !cmdutil::path_exists(storage_ + "/" + entry.name)) {
      out.push_back(fmt::format("{} of node {}", entry.label(), owner));
    }
  });
  return out;
}

Result<void> RestoredData::install_images(Renames& renames, WallTime now) {
  SKIFF_TRY(const std::string index, runtime::merge_image_indexes(images_, staged_images_));
  for (const std::string_view name : runtime::kImageContentDirectories) {
    const std::string from = fmt::format("{}/{}/", staged_images_, name);
    const std::string to = fmt::format("{}/{}", images_, name);
    SKIFF_TRY(const std::vector<std::string> entries, files::list(from));
    for (const std::string& entry : entries) {
      SKIFF_CHECK(make_directory(to));
      if (!is_name_taken(to + "/" + entry))
        SKIFF_CHECK(renames.move(from + entry, to + "/" + entry));
    }
  }
  for (const char* name : runtime::kImageIndexFiles) {
    const std::string staged = staged_images_ + "/" + name, path = images_ + "/" + name;
    SKIFF_CHECK(files::write_private(staged, index));
    if (is_name_taken(path)) SKIFF_CHECK(renames.move(path, backup_name(path, now)));
    SKIFF_CHECK(renames.move(staged, path));
  }
  return {};
}

Result<std::vector<std::string>> RestoredData::install(Renames& renames, WallTime now) {
  for (const std::string& stage : stages_) SKIFF_CHECK(sync_disk_of(stage));
  std::vector<std::string> kept = left_in_place_;
  for (const std::string& name : volumes_) {
    const std::string path = storage_ + "/" + name;
    if (is_name_taken(path))
      SKIFF_CHECK(renames.move(path, kept.emplace_back(backup_name(path, now))));
    SKIFF_CHECK(renames.move(staged_volumes_ + "/" + name, path));
  }
  if (!staged_images_.empty()) SKIFF_CHECK(install_images(renames, now));
  return kept;
}

}  // namespace skiff::backup
