#include "skiff/program/cmdutil/user_kubeconfig.hpp"

#include "skiff/program/cmdutil/local_user.hpp"

namespace skiff::cmdutil {

client::KubeconfigFiles user_kubeconfig_files(const std::string& named) {
  if (!named.empty()) return client::KubeconfigFiles::named(named);
  return client::KubeconfigFiles::listed(getenv_or_empty("KUBECONFIG"), user_home());
}

Result<api::Value> user_kubeconfig(const std::string& named) {
  SKIFF_TRY(const auto config, client::Kubeconfig::load(user_kubeconfig_files(named)));
  return config.merged();
}

}  // namespace skiff::cmdutil
