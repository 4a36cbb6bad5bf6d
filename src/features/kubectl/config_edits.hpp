// The subcommands of `kubectl config` that change a kubeconfig. All calls block.
#pragma once

#include <map>
#include <optional>
#include <string>

#include "skiff/api/client/kubeconfig.hpp"

namespace skiff::kubectl {

struct ConfigFlags {
  // Each of these flags has the name of the field that it sets. An empty value removes the field.
  std::map<std::string, std::optional<std::string>> fields;
  std::optional<bool> insecure;
  bool embed_certs = false;
  bool current = false;
};

// An entry is changed in the first file that has it. The methods print what they have done.
class ConfigEditor {
 public:
  ConfigEditor(client::KubeconfigFiles files, api::Value merged, ConfigFlags flags)
      : files_(std::move(files)), merged_(std::move(merged)), flags_(std::move(flags)) {}

  Result<void> use_context(const std::string& name) const;
  Result<void> set_context(std::string name) const;
  Result<void> set_cluster(const std::string& name) const;
  Result<void> set_credentials(const std::string& name) const;
  // current-context, LIST, LIST.NAME or LIST.NAME.FIELD
  Result<void> unset(const std::string& property) const;

 private:
  // `kind` is cluster, user or context.
  Result<std::string> file_of(const std::string& kind, const std::string& name) const;
  Result<void> patch_entry(const std::string& kind, const std::string& name,
                           api::Value patch) const;
  Result<void> unset_in_list(const std::string& kind, const std::string& path) const;
  Result<void> remove_entry(const std::string& kind, const std::string& name) const;
  Result<void> set_current_context(const std::string& name) const;
  // A merge patch from those of the flags that were given.
  Result<api::Value> patch_of(std::initializer_list<std::string> fields) const;
  bool has_value(const std::string& field) const;

  client::KubeconfigFiles files_;
  api::Value merged_;
  ConfigFlags flags_;
};

}  // namespace skiff::kubectl
