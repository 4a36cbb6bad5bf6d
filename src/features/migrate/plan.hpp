// Decides what `skiff migrate` writes, and what it tells the user. Reads files and changes nothing.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "k3s_directory.hpp"
#include "objects.hpp"
#include "settings.hpp"
#include "skiff/api/version.hpp"

namespace skiff::migrate {

struct Request {
  std::string from = kK3sDataDir;
  std::string datastore;          // "": the database in `from`
  std::string encryption_config;  // "": the one in `from`, if any
  std::string data_dir;           // absolute
  std::string config;             // skiff's configuration file
  std::string node_name;          // "": that of k3s
  bool node_only = false;
  bool skip_unsupported = false;
  bool dry_run = false;
};

struct Plan {
  struct Section {
    std::string heading;
    std::vector<std::string> lines;
  };

  std::string node_name;
  std::map<std::string, std::string> volumes;  // entries of k3s' storage directory, by volume
  Settings settings;
  std::vector<Section> report;

  std::map<std::string, std::string> keys;  // files of the pki directory, by name
  // These are empty for a node that will join the cluster.
  std::vector<Object> objects;
  store::Revision revision = 0;
  std::optional<api::Release> k3s_release;
  std::size_t unsupported = 0;  // objects that cannot be imported

  bool has_cluster() const { return !objects.empty(); }
};

// Makes this process emulate the Kubernetes release that the imported cluster will have. Blocks.
Result<Plan> make_plan(const Request& request, const K3sDirectory& k3s, Writer writer);

}  // namespace skiff::migrate
