#include "data_archive.hpp"

#include <algorithm>
#include <deque>
#include <filesystem>

#include "paused_pods.hpp"
#include "skiff/api/stored_json.hpp"
#include "skiff/api/utf8.hpp"
#include "skiff/api/wellknown/local_path.hpp"
#include "skiff/api/wellknown/volume_path.hpp"
#include "skiff/controlplane/registry/stored_items.hpp"
#include "skiff/lib/base/terminal.hpp"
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

// Returns the volumes to copy, and adds the others to `contents`.
VolumeGroup select_volumes(const NodeData& data, const StoredObjects& objects,
                           SnapshotContents& contents) {
  VolumeGroup out;
  for (const api::Value& object : objects.volumes) {
    const corev1::PersistentVolume volume(object);
    VolumeEntry entry = volume_entry(volume);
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
      contents.failed.push_back(std::move(entry));
      continue;
    }
    contents.omitted.push_back(std::move(entry));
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

// A pod chooses the paths in the message, which may be very long, and need not be text.
std::string cause_of(const Error& error) {
  constexpr std::size_t kEndBytes = 200;
  std::string text = error.message;
  if (text.size() > 2 * kEndBytes) text.replace(kEndBytes, text.size() - 2 * kEndBytes, "...");
  std::ranges::replace(text, '\n', ' ');
  return escape_controls(api::replace_invalid_utf8(text));
}

// Fails if it is the whole snapshot that has failed.
Result<void> add_failure(const NodeData& data, VolumeEntry volume, const Error& error,
                         SnapshotContents& contents) {
  SKIFF_CHECK(data.proceed());
  volume.problem = cause_of(error);
  contents.failed.push_back(std::move(volume));
  return {};
}

struct VolumeCopy {
  VolumeEntry entry;
  LiveTreeCopy first;
  Result<LiveTreeCopy::Changes> changes = Error();
};

Result<void> pause_for_changes(const NodeData& data, const Uids& volumes,
                               std::deque<VolumeCopy>& copies, SnapshotContents& contents) {
  for (int attempt = 1;; ++attempt) {
    const Uids pods = pods_using(data.data_dir, volumes);
    SKIFF_TRY(const auto paused, PausedPods::pause(data.data_dir, pods));
    const FileTime since = start_watching_writes();
    const Proceed proceed = [&]() -> Result<void> {
      SKIFF_CHECK(paused->report_progress());
      return data.proceed();
    };
    bool is_settled = true;
    for (VolumeCopy& copy : copies) {
      copy.changes = Error();  // frees the space of the last attempt
      copy.changes = copy.first.write_changes(since, proceed);
      if (copy.changes && !copy.changes->is_settled) is_settled = false;
    }
    SKIFF_CHECK(proceed());
    contents.longest_pause_ms = std::max<std::int64_t>(
        contents.longest_pause_ms,
        std::chrono::ceil<std::chrono::milliseconds>(paused->elapsed()).count());
    if (is_settled || attempt == kPauseAttempts) return {};
  }
}

Result<void> add_volumes(const NodeData& data, VolumeGroup group, ArchiveWriter& out,
                         SnapshotContents& contents) {
  std::deque<VolumeCopy> copies;
  Uids uids;
  for (LocalVolume& volume : group) {
    Result<LiveTreeCopy> first =
        data.failure ? Result<LiveTreeCopy>(*data.failure)
                     : LiveTreeCopy::write_first({volume.entry.name, volume.directory},
                                                 std::string(kVolumesPrefix), out, data.proceed);
    if (!first) {
      SKIFF_CHECK(add_failure(data, std::move(volume.entry), first.error(), contents));
      continue;
    }
    copies.push_back({std::move(volume.entry), std::move(*first)});
    uids.insert(volume.uid);
  }
  if (copies.empty()) return {};
  const Result<void> paused = pause_for_changes(data, uids, copies, contents);
  for (auto& [entry, first, changes] : copies) {
    if (!paused) changes = paused.error();
    if (!changes) {
      SKIFF_CHECK(add_failure(data, std::move(entry), changes.error(), contents));
      continue;
    }
    const std::string name = fmt::format("{}{}.tar", kChangesPrefix, contents.volumes.size());
    SKIFF_CHECK(out.add_whole(private_file(name, changes->archive.size()), changes->archive.fd()));
    if (!changes->is_settled) entry.problem = "a process that skiff cannot pause was writing to it";
    contents.volumes.push_back(std::move(entry));
  }
  return {};
}

// Returns their names.
Result<std::vector<std::string>> add_images(const NodeData& data, ArchiveWriter& out) {
  const std::string store = data.data_dir + "/images";
  const std::string prefix(kImagesPrefix);
  SKIFF_TRY(runtime::ImportedImages images, runtime::read_imported_images(store));
  if (images.names.empty()) return std::vector<std::string>();
  if (data.failure) return *data.failure;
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
    return Error{Code::conflict, "an imported image was removed meanwhile"};
  }
  return std::move(images.names);
}

}  // namespace

VolumeEntry volume_entry(corev1::PersistentVolume volume) {
  const auto claim = volume.spec().claim_ref();
  VolumeEntry entry{volume.name(), "", ""};
  if (!claim.name().empty()) entry.claim = fmt::format("{}/{}", claim.namespace_(), claim.name());
  return entry;
}

bool is_local_path(corev1::PersistentVolume volume) {
  return volume.annotations()["pv.kubernetes.io/provisioned-by"] == local_path::kProvisioner;
}

Result<SnapshotContents> write_data_archive(const NodeData& node, const std::string& snapshot,
                                            store::EncryptorPtr encryptor, const ByteSink& sink) {
  SnapshotContents contents{.node = node.node};
  SKIFF_TRY(const StoredObjects objects,
            read_volume_objects(snapshot, std::move(encryptor), node.node));
  VolumeGroup volumes = select_volumes(node, objects, contents);
  Result<void> written;
  NodeData data = node;
  data.proceed = [&] { return written ? node.proceed() : written; };
  const auto write = [&](std::string_view bytes) -> Result<void> {
    SKIFF_CHECK(data.proceed());
    return written = sink(bytes);
  };
  SKIFF_TRY(const auto out, ArchiveWriter::open(write, Compression::zstd));
  for (VolumeGroup& group : group_volumes(std::move(volumes), data.data_dir))
    SKIFF_CHECK(add_volumes(data, std::move(group), *out, contents));
  if (auto images = add_images(data, *out)) {
    contents.images = std::move(*images);
  } else {
    SKIFF_CHECK(data.proceed());
    contents.images_failure = cause_of(images.error());
  }
  SKIFF_CHECK(out->close());
  return contents;
}

Result<std::set<std::string>> check_data_archive(ByteSource archive) {
  SKIFF_TRY(const auto reader, ArchiveReader::open(std::move(archive), Compression::zstd));
  std::set<std::string> volumes;
  for (;;) {
    SKIFF_TRY(const std::optional<sys::TreeEntry> part, reader->next());
    if (!part) return volumes;
    if (!part->path.starts_with(kChangesPrefix)) continue;
    SKIFF_TRY(const auto changes,
              ArchiveReader::open([&] { return reader->read(); }, Compression::none));
    for (;;) {
      SKIFF_TRY(const std::optional<sys::TreeEntry> entry, changes->next());
      if (!entry) break;
      if (!entry->path.contains('/')) volumes.insert(entry->path);
    }
  }
}

}  // namespace skiff::backup
