// Pods from files: every manifest in a directory of this node runs here, whoever schedules. Each is
// a Pod in the API, marked as the node's own (kubernetes.io/config.mirror), so that everybody sees
// it; it is made again when somebody deletes it, and deleted with its file.
#pragma once

#include <map>
#include <string>

#include "pod/pod.hpp"
#include "skiff/client/informer.hpp"
#include "skiff/kubelet/kubelet.hpp"

namespace skiff::kubelet {

// The Pod that a manifest's text (YAML or JSON) means on the node `node`. invalid when it is none.
Result<Value> static_pod(std::string_view text, const std::string& node);

class StaticPods {
 public:
  // `pods`: this node's. All references outlive this.
  StaticPods(Env env, client::Client& client, client::Informer& pods, const Options& options);

  // Follows the directory and the API. Runs until cancelled; at once over without a directory.
  Task<void> run();

 private:
  using Manifests = std::map<std::string, Value>;  // by namespace/name
  Task<void> reconcile();
  static Manifests read(const std::string& directory, const std::string& node);

  Env env_;
  client::Client& client_;
  client::Informer& pods_;
  const Options& options_;
  Signal changed_;
};

}  // namespace skiff::kubelet
