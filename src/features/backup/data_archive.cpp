#include "data_archive.hpp"

#include <algorithm>
#include <filesystem>

#include "paused_pods.hpp"
#include "skiff/api/stored_json.hpp"
#include "skiff/api/wellknown/local_path.hpp"
#include "skiff/api/wellknown/volume_path.hpp"
#include "skiff/controlplane/registry/stored_items.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/node/runtime/imported_images.hpp"
#include "skiff/program/cmdutil/paths.hpp"

namespace skiff::backup {
namespace {

namespace corev1 = api::corev1;
namespace local_path = wellknown::local_path;

constexpr int kPauseAttempts = 2;  // a pod may have started during the first

struct LocalVolume {
  VolumeEntry entry;
  std::string uid, directory;
};
using VolumeGroup = std::vector<LocalVolume>;

struct StoredObjects {
  std::vector<api::Value> volumes;
  std::vector<std::string> storage_dirs;  // of the node, besides DATA_DIR/storage
};

Result<StoredObjects> read_volume_objects(const std::string& snapshot,
                                          store::EncryptorPtr encryptor, const std::string& node) {
  const auto keys_of = [](const char* resource, const std::string& name) {
    return registry::key_range({api::find_resource("", "v1", resource), "", name, ""});
  };
  const store::Range volumes = keys_of("persistentvolumes", ""), own = keys_of("nodes", node);
  StoredObjects out;
  Result<void> all;
  const auto each = [&](const store::Record& record) {
    const std::string& key = record.item->key;
    if (!volumes.contains(key) && !own.contains(key)) return;
    const auto object = api::parse_stored_json(record.item->value);
    if (!object) {
      all = annotate(object.error(), key);
    } else if (volumes.contains(key)) {
      out.volumes.push_back(*object);
    } else {
      out.storage_dirs = split_nonempty<std::string>(
          corev1::Node(*object).annotations()[local_path::kNodePaths].view(), ",");
    }
  };
  SKIFF_CHECK(store::load_snapshot(snapshot, {.encryptor = std::move(encryptor)}, each));
  SKIFF_CHECK(all);
  return out;
}

// Returns the volumes to copy, and adds the others to `omitted`.
VolumeGroup select_volumes(const NodeData& data, const StoredObjects& objects,
                           std::vector<VolumeEntry>& omitted) {
  VolumeGroup out;
  for (const api::Value& object : objects.volumes) {
    const corev1::PersistentVolume volume(object);
    const auto claim = volume.spec().claim_ref();
    VolumeEntry entry{volume.name(), "", ""};
    if (!claim.name().empty()) entry.claim = fmt::format("{}/{}", claim.namespace_(), claim.name());
    // As the kubelet does, this trusts the recorded path only in a directory that a flag names.
    std::string storage =
        std::filesystem::path(wellknown::volume_path(volume.spec()).view()).parent_path();
    if (!contains(objects.storage_dirs, storage)) storage = data.data_dir + "/storage";
    const std::string directory = storage + "/" + entry.name;
    const auto& node = volume.labels()[local_path::kNode];
    std::error_code ec;
    if (!is_local_path(volume)) {
      entry.problem = "it is not a local-path volume";
    } else if (node != data.node) {
      entry.problem = fmt::format("it is on node {}", node);
    } else if (std::filesystem::is_directory(directory, ec)) {
      out.push_back({std::move(entry), volume.uid(), directory});
      continue;
    } else if (volume.annotations()[local_path::kDirectory] == local_path::kUnused) {
      continue;
    } else {
      entry.problem = fmt::format("{}: {}", directory, ec ? ec.message() : "Not a directory");
    }
    omitted.push_back(std::move(entry));
  }
  return out;
}

// Volumes are in one group if a pod uses both.
std::vector<VolumeGroup> group_volumes(VolumeGroup volumes, const std::string& data_dir) {
  std::map<std::string, std::size_t> group_of;
  for (const LocalVolume& volume : volumes) group_of.emplace(volume.uid, group_of.size());
  for (const auto& [pod, used] : volumes_by_pod(data_dir)) {
    std::set<std::size_t> joined;
    for (const std::string& uid : used) {
      if (const auto it = group_of.find(uid); it != group_of.end()) joined.insert(it->second);
    }
    if (joined.size() < 2) continue;
    for (auto& [uid, group] : group_of) {
      if (joined.contains(group)) group = *joined.begin();
    }
  }
  std::ranges::sort(volumes, {}, [](const LocalVolume& volume) { return volume.entry.name; });
  std::vector<VolumeGroup> out(group_of.size());
  for (LocalVolume& volume : volumes) out[group_of[volume.uid]].push_back(std::move(volume));
  std::erase_if(out, [](const VolumeGroup& group) { return group.empty(); });
  return out;
}

sys::TreeEntry private_file(std::string path, std::uint64_t size = 0) {
  return {.path = std::move(path), .mode = S_IFREG | 0600, .size = static_cast<off_t>(size)};
}

Result<LiveTreeCopy::Changes> pause_for_changes(const NodeData& data, const Uids& volumes,
                                                LiveTreeCopy& copy, SnapshotContents& contents) {
  for (int attempt = 1;; ++attempt) {
    const Uids pods = pods_using(data.data_dir, volumes);
    SKIFF_TRY(const auto paused, PausedPods::pause(data.data_dir, pods));
    SKIFF_TRY(LiveTreeCopy::Changes changes, copy.write_changes());
    contents.longest_pause_ms = std::max<std::int64_t>(
        contents.longest_pause_ms,
        std::chrono::ceil<std::chrono::milliseconds>(paused->elapsed()).count());
    if (changes.unsettled.empty() || attempt == kPauseAttempts) return changes;
  }
}

Result<void> add_volumes(const NodeData& data, VolumeGroup group, ArchiveWriter& out,
                         SnapshotContents& contents) {
  std::vector<LiveTree> trees;
  Uids uids;
  for (const LocalVolume& volume : group) {
    trees.push_back({volume.entry.name, volume.directory});
    uids.insert(volume.uid);
  }
  SKIFF_TRY(
      LiveTreeCopy copy,
      LiveTreeCopy::write_first(std::move(trees), std::string(kVolumesPrefix), out, data.proceed));
  SKIFF_TRY(const LiveTreeCopy::Changes changes, pause_for_changes(data, uids, copy, contents));
  const std::string name = fmt::format("{}{}.tar", kChangesPrefix, contents.volumes.size());
  SKIFF_CHECK(out.add_whole(private_file(name, changes.archive.size()), changes.archive.fd()));
  for (LocalVolume& volume : group) {
    if (changes.unsettled.contains(volume.entry.name))
      volume.entry.problem = "a process that skiff cannot pause was writing to it";
    contents.volumes.push_back(std::move(volume.entry));
  }
  return {};
}

// Returns their names.
Result<std::vector<std::string>> add_images(const NodeData& data, ArchiveWriter& out) {
  const std::string store = data.data_dir + "/images";
  const std::string prefix(kImagesPrefix);
  SKIFF_TRY(runtime::ImportedImages images, runtime::read_imported_images(store));
  if (images.names.empty()) return std::vector<std::string>();
  SKIFF_CHECK(out.add_text(private_file(prefix + runtime::kImageIndexFiles[0]), images.index));
  const auto needed = [&](const sys::TreeEntry& entry) -> Result<sys::Transfer> {
    SKIFF_CHECK(data.proceed());
    return images.includes(entry.path) ? sys::Transfer::copy : sys::Transfer::skip;
  };
  const auto add = [&](sys::TreeEntry entry, int fd) {
    entry.path.insert(0, prefix);
    if (!entry.hard_link_target.empty()) entry.hard_link_target.insert(0, prefix);
    return out.add(entry, fd);
  };
  SKIFF_CHECK(annotate(sys::walk_tree(store, needed, add), store));
  // The store renames a layer before it deletes its files.
  for (const std::string& layer : images.layers) {
    if (cmdutil::path_exists(store + "/layers/" + layer)) continue;
    return Error{Code::conflict, "an imported image was removed meanwhile; try again"};
  }
  return std::move(images.names);
}

}  // namespace

bool is_local_path(corev1::PersistentVolume volume) {
  return volume.annotations()["pv.kubernetes.io/provisioned-by"] == local_path::kProvisioner;
}

Result<SnapshotContents> write_data_archive(const NodeData& data, const std::string& snapshot,
                                            store::EncryptorPtr encryptor, const ByteSink& sink) {
  SnapshotContents contents{.node = data.node};
  SKIFF_TRY(const StoredObjects objects,
            read_volume_objects(snapshot, std::move(encryptor), data.node));
  VolumeGroup volumes = select_volumes(data, objects, contents.omitted);
  const auto write = [&](std::string_view bytes) -> Result<void> {
    SKIFF_CHECK(data.proceed());
    return sink(bytes);
  };
  SKIFF_TRY(const auto out, ArchiveWriter::open(write, Compression::zstd));
  for (VolumeGroup& group : group_volumes(std::move(volumes), data.data_dir))
    SKIFF_CHECK(add_volumes(data, std::move(group), *out, contents));
  SKIFF_TRY(contents.images, add_images(data, *out));
  SKIFF_CHECK(out->close());
  return contents;
}

}  // namespace skiff::backup
