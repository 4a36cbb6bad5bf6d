// The steps that the commands for saves share: reading and writing files, and starting a cluster
// from a save. All functions block, and need a single-threaded caller.
#pragma once

#include <string>
#include <vector>

#include "cluster/image_cache.hpp"
#include "cluster/named_save.hpp"
#include "saves/copy_settings.hpp"
#include "saves/saved_cluster.hpp"

namespace skiff::localcluster {

// The entry of a Staging that becomes the directory of a cluster or a named save, and its save.
inline constexpr const char* kStagedCluster = "cluster";
inline constexpr const char* kStagedSave = "cluster/saved";

// Whether the user would run a program from the author of a file.
enum class FileTrust : std::uint8_t { untrusted, trusted };

// Puts the save in an exported file into kStagedSave. `directory` is that of the new cluster.
Result<SavedCluster> stage_file(const std::string& path, const Staging& staging,
                                const std::string& directory, FileTrust trust);
// The same for a named save, whose lock is held.
Result<SavedCluster> stage_named(const NamedSave& save, const Staging& staging);

// Writes a staged save to the file `path`, with the settings that it has, and without its tokens.
Result<void> write_save_file(SavedCluster& saved, const std::string& path);
// The same, with its layers from `cache`, and with portable_settings(). Prints the result.
Result<void> export_staged(SavedCluster saved, const std::string& path,
                           const runtime::ImageCache& cache);

// Prints a warning if the save lists layers that `cache` has lost, as when it was deleted.
void report_lost_layers(const SavedCluster& saved, const runtime::ImageCache& cache);

void report_omitted(std::FILE* out, const std::vector<std::string>& flags);

// Gives `settings` the user and the home directory of the caller.
void adopt_settings(LocalClusterSettings& settings);

// Makes the objects those of the new cluster `target`, which has its own keys and directory.
void move_state(SavedCluster& saved, const LocalCluster& target);

// Lets the nodes run only baseline pods. Fails with forbidden if the save has others.
Result<void> restrict_to_baseline(SavedCluster& saved, std::FILE* out);

// A cluster whose directory is in place, and which no other command can change before it starts.
struct InstalledCluster {
  std::optional<ClusterLock> lock;
  PodNames pods;  // to wait for, without the lock
};

// Requires the lock of the directory that is replaced.
Result<InstalledCluster> install_cluster(const Staging& staging, const LocalCluster& cluster,
                                         PodNames pods);

// Fails with already_exists or conflict unless a cluster can be created there.
Result<void> check_is_new(const LocalCluster& cluster);

// Creates the stopped cluster `target` from the save in kStagedSave, which it keeps as its own.
Result<InstalledCluster> install_copy(const SavedCluster& saved, const Staging& staging,
                                      const LocalCluster& target);

// Waits for the pods of a cluster that was started from a save, unless `timeout` is zero. Returns
// the exit code 0 once each of `pods` is ready and in the EndpointSlices of its Services, or has
// ended or was deleted. Prints the result. Fails with timeout, naming the others.
Result<int> wait_for_saved_pods(const LocalCluster& cluster, const PodNames& pods, Duration timeout,
                                std::FILE* out);

}  // namespace skiff::localcluster
