// Reads kubeconfig files by the rules of client-go (kubernetes.io: "Organizing Cluster Access Using
// kubeconfig Files"). All functions that return a Result block.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "skiff/api/client/http_client.hpp"

namespace skiff::client {

struct KubeconfigFiles {
  // One file that must exist, as for --kubeconfig. A colon is a part of its name.
  static KubeconfigFiles named(std::string path) { return {{std::move(path)}, true}; }
  // The files of `variable`, which is colon-separated like $KUBECONFIG, or else HOME/.kube/config.
  static KubeconfigFiles listed(std::string_view variable, const std::string& home);

  // Where new entries and the current context are written: the first file that exists, or else the
  // last. Blocks.
  const std::string& file_to_change() const SKIFF_LIFETIMEBOUND;

  std::vector<std::string> paths;  // at least one, in order of precedence
  bool must_exist = false;         // false: a missing file counts as empty
};

// The content of one file, for editing. An empty file is an empty object; a missing one not_found.
Result<Value> read_kubeconfig_file(const std::string& path);

// Merged files. The first one that has a setting, or a cluster, user or context of some name,
// provides the whole of it.
class Kubeconfig {
 public:
  // Fails if any file is unreadable or malformed.
  static Result<Kubeconfig> load(const KubeconfigFiles& files);

  // A clientcmdv1::Config, with paths as they are in the files.
  const Value& merged() const SKIFF_LIFETIMEBOUND { return merged_; }
  // The file that provides the context; "" if there is none.
  std::string file_of_context(const std::string& name) const { return file_of("contexts", name); }
  // Reads the credentials of a context ("": the current one), as load_kubeconfig() describes. A
  // path is relative to the file that contains it.
  Result<ClusterAccess> access(const std::string& context_name) const;

 private:
  void merge(const std::string& path, const Value& config);
  std::string file_of(const std::string& list, const std::string& name) const;

  std::string paths_;  // for errors
  Value merged_ = Value::object();
  std::map<std::pair<std::string, std::string>, std::string> files_;  // by list and entry name
};

}  // namespace skiff::client
