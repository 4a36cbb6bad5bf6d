#include "skiff/program/cmdutil/own_context.hpp"

#include "skiff/api/client/kubeconfig.hpp"
#include "skiff/api/views/clientcmd.hpp"

namespace skiff::cmdutil {

std::string own_context(const std::string& kubeconfig) {
  const Result<api::Value> file = client::read_kubeconfig_file(kubeconfig);
  if (!file) return "";
  const api::clientcmdv1::Config config(*file);
  std::string first;
  for (const auto entry : config.contexts()) {
    const auto context = entry.context();
    if (context.cluster() != "skiff" && context.cluster() != "node") continue;
    if (entry.name() == config.current_context()) return "";
    if (first.empty() || entry.name() == context.cluster()) first = std::string(entry.name());
  }
  return first;
}

}  // namespace skiff::cmdutil
