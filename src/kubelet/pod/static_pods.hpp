// Static pods: every manifest in a directory runs on this node, without scheduling. Each has a
// mirror pod in the API (kubernetes.io/config.mirror), which is recreated if deleted and removed
// with its file.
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

  // Syncs the directory with the API until cancelled. Returns immediately if no directory is set.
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
