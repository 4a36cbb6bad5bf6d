#include "skiff/program/cmdutil/untrusted_kubeconfig.hpp"

#include <fmt/format.h>

#include <algorithm>

namespace skiff::cmdutil {

Result<void> check_untrusted_kubeconfig(const api::Value& config, const std::string& path) {
  constexpr std::string_view kFields[] = {"server", "tls-server-name", "certificate-authority-data",
                                          "client-certificate-data", "client-key-data"};
  for (const std::string kind : {"cluster", "user"}) {
    for (const api::Value& entry : config[kind + "s"].items()) {
      for (const api::Member& field : entry[kind].members()) {
        if (std::ranges::count(kFields, std::string_view(field.name)) != 0) continue;
        return invalid(
            fmt::format("{} has the field {:?}, which skiff does not write there; remove "
                        "it, and check which pods can change the node's files",
                        path, std::string_view(field.name)));
      }
    }
  }
  return {};
}

}  // namespace skiff::cmdutil
