#include "cluster/named_save.hpp"

#include <sys/stat.h>
#include <unistd.h>

#include <filesystem>

#include "skiff/api/record.hpp"
#include "skiff/features/localcluster/namespace_init.hpp"
#include "skiff/lib/base/atomic_file.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/program/cmdutil/paths.hpp"

namespace skiff::localcluster {
namespace {

constexpr std::string_view kNamedSavePrefix = ".save-";  // no cluster can have such a name
constexpr const char* kOwnershipFile = "record.json";

std::filesystem::path directory_of_saves(const LocalCluster& cluster) {
  return std::filesystem::path(real_directory(cluster)).parent_path();
}

bool is_of_other_user(const std::string& path) {
  struct stat status {};
  return ::stat(path.c_str(), &status) == 0 && status.st_uid != ::geteuid();
}

// Calls `change` with the lock of each save that belongs to `cluster`.
Result<void> for_each_save_of(const LocalCluster& cluster, const auto& change) {
  for (const NamedSave& save : NamedSave::all(cluster)) {
    // Only a command with the cluster's lock makes a save its own, so others need no waiting for.
    if (const auto seen = save.ownership(); !seen || seen->cluster != cluster.name()) continue;
    SKIFF_TRY(const ClusterLock lock, save.lock());
    const Result<SaveOwnership> ownership = save.ownership();
    if (!ownership || ownership->cluster != cluster.name()) continue;
    SKIFF_CHECK(change(save, *ownership));
  }
  return {};
}

}  // namespace

static void json_fields(api::JsonFields& f, SaveOwnership& ownership) {
  f("cluster", ownership.cluster);
  f("kept", ownership.kept);
}

Result<NamedSave> NamedSave::named(const std::string& name, const LocalCluster& cluster) {
  // A dot marks the name of a file.
  if (name.find('.') != std::string::npos || !LocalCluster::named(name)) {
    return bad_request(fmt::format(
        "\"{}\" is not a valid name for a save; use at most 40 characters from a-z, 0-9 and -",
        name));
  }
  return NamedSave(
      name, LocalCluster::at(directory_of_saves(cluster) / (std::string(kNamedSavePrefix) + name)));
}

std::vector<NamedSave> NamedSave::all(const LocalCluster& cluster) {
  std::vector<NamedSave> out;
  for (const std::string& entry : files::list_or_empty(directory_of_saves(cluster))) {
    if (!entry.starts_with(kNamedSavePrefix)) continue;
    Result<NamedSave> save = named(entry.substr(kNamedSavePrefix.size()), cluster);
    if (save && save->exists() && !is_of_other_user(save->place_.directory()))
      out.push_back(std::move(*save));
  }
  std::ranges::sort(out, {}, &NamedSave::name_);
  return out;
}

bool NamedSave::exists() const { return cmdutil::path_exists(place_.file(kOwnershipFile)); }

Result<ClusterLock> NamedSave::lock() const {
  if (is_of_other_user(place_.directory()))
    return Error{Code::forbidden, fmt::format("the save \"{}\" belongs to another user", name_)};
  return ClusterLock::acquire(place_);
}

Result<ClusterLock> NamedSave::lock_existing() const {
  SKIFF_TRY(ClusterLock held, lock());
  if (exists()) return held;
  return Error{Code::not_found,
               fmt::format("there is no save \"{}\"; list saves with skiff saves ls", name_)};
}

Result<SaveOwnership> NamedSave::ownership() const {
  return api::read_record<SaveOwnership>(place_.file(kOwnershipFile));
}

Result<void> NamedSave::set_ownership(const SaveOwnership& ownership) const {
  return files::write_private(place_.file(kOwnershipFile), api::record_json(ownership) + "\n");
}

Result<void> NamedSave::install(const Staging& staging, const std::string& name,
                                const SaveOwnership& ownership) const {
  const NamedSave staged(name_, LocalCluster::at(staging.file(name)));
  for (const char* directory : {"node-1", "node-1/images"})
    SKIFF_CHECK(files::make_private_directory(staged.place_.file(directory)));
  SKIFF_CHECK(staged.set_ownership(ownership));
  return staging.install(name, place_.directory());
}

Result<void> NamedSave::remove() const {
  // Without its settings, no cluster starts from what is left.
  for (const std::string& path :
       {state_directory() + "/" + LocalCluster::kSettingsFile, state_directory(),
        place_.file("node-1"), place_.file(kOwnershipFile)}) {
    SKIFF_CHECK(remove_cluster_files(path));
  }
  return {};
}

LocalCluster beside_own_saves() { return LocalCluster::at(clusters_directory() + "/.saves"); }

std::vector<std::string> dependent_saves(const LocalCluster& cluster) {
  std::vector<std::string> out;
  for (const NamedSave& save : NamedSave::all(cluster)) {
    const Result<SaveOwnership> ownership = save.ownership();
    if (ownership && ownership->cluster == cluster.name() && !ownership->kept)
      out.push_back(save.name());
  }
  return out;
}

Result<void> disown_named_saves(const LocalCluster& cluster) {
  return for_each_save_of(cluster, [](const NamedSave& save, const SaveOwnership& ownership) {
    return save.set_ownership({.kept = ownership.kept});
  });
}

Result<void> release_named_saves(const LocalCluster& cluster) {
  return for_each_save_of(cluster, [](const NamedSave& save, const SaveOwnership& ownership) {
    return ownership.kept ? save.set_ownership({.kept = true}) : save.remove();
  });
}

}  // namespace skiff::localcluster
