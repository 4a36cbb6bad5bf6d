// The flags and the cluster file of `skiff up`, and how they change a cluster's settings.
#pragma once

#include <cstdio>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "cluster/operations.hpp"
#include "skiff/api/version.hpp"
#include "skiff/features/localcluster/local_cluster.hpp"
#include "skiff/program/cmdutil/command_line.hpp"
#include "supervisor/supervisor.hpp"

namespace skiff::localcluster {

struct UpArguments {
  std::string name = "default";
  std::string kubeconfig;
  std::string file;       // what it omits is reset, unless that could give access or lose data
  std::string ip_family;  // ipv4, ipv6 or dual; "": as the server flags say
  std::string from;       // the name of a save, or the absolute path of an exported file
  bool allow_host_paths = false;
  bool has_default_ranges = false;  // the CIDRs in the server flags are another tool's defaults
  bool yes = false;
  bool image_cache = true;
  bool create = true;            // false: fail if the cluster does not exist
  bool must_be_new = false;      // fail with already_exists if it does
  bool is_new_copy = false;      // it exists, but is deleted like a new one if it fails to start
  std::optional<Duration> wait;  // for the nodes to be ready; unset: default_wait()
  std::set<std::string> given;   // names of the flags that were set
  // The values of those flags, with absolute paths.
  LocalClusterSettings values;
  std::vector<std::string> images;  // image names, and absolute paths of archives
  std::FILE* output = stdout;       // for the result and the next steps
};

// Reads the command line and then the cluster file.
Result<UpArguments> parse_up_arguments(cmdutil::CommandLine& line);

// The name in a cluster file. Fails if there is none, or if any of the file is not understood.
Result<std::string> name_in_cluster_file(std::string_view path);

// Returns the settings that the cluster should have. Fails with bad_request if a running cluster
// would have to be restarted.
Result<LocalClusterSettings> settings_for(const LocalCluster& cluster,
                                          const UpArguments& requested);

// The value of --ip-family that describes the pods of a cluster with these server flags.
Result<std::string> ip_family_of(const std::vector<std::string>& flags);

// The release that --emulated-version among these server flags names.
std::optional<api::Release> emulated_release(const std::vector<std::string>& flags);

// The value of --from or, for a new cluster, that of $SKIFF_FROM_SAVE; "": none.
Result<std::string> save_to_start_from(const LocalCluster& cluster, const UpArguments& requested);

// As release_of_default_save(), but --from counts too. In saves/start_from_save.cpp.
std::optional<api::Release> release_of_source(const UpArguments& requested);

// Acts as `skiff up`: start_from_save() if --from or $SKIFF_FROM_SAVE applies, and else bring_up().
Result<int> run_up(UpArguments requested);

// Creates the cluster from `requested.from`. In saves/start_from_save.cpp.
Result<int> start_from_save(UpArguments requested);

// Creates, starts or updates the cluster. Returns the exit code 0. In up.cpp.
// Takes the ClusterLock, unless the caller has it in `held`.
Result<int> bring_up(const UpArguments& requested, const ClusterLock* held = nullptr);

}  // namespace skiff::localcluster
