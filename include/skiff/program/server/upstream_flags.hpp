// The flags of kube-apiserver and kube-proxy that `skiff server` has with the same meaning. Others,
// such as --bind-address, share only the name.
#pragma once

#include <algorithm>
#include <string>

#include "skiff/program/server/options.hpp"

namespace skiff::server {

// `name` has no dashes in front. Fails with not_found if it is not one of those flags, and with the
// flag's own error if the value is invalid. Reads no file.
inline Result<void> check_upstream_flag(const std::string& name, std::string_view value) {
  constexpr std::string_view kPrefixes[] = {
      "admission-control-", "audit-",          "authentication-",           "authorization-",
      "conntrack-",         "oidc-",           "disable-admission-plugins", "nodeport-addresses",
      "service-node-port-", "token-auth-file", "enable-admission-plugins"};
  if (std::ranges::none_of(kPrefixes, [&](auto prefix) { return name.starts_with(prefix); }) ||
      std::ranges::count(flag_values({}), name, &cmdutil::Flags::Setting::name) == 0) {
    return Error{Code::not_found, "skiff has no such setting"};
  }
  const std::string flags[] = {"--help", "--" + name + "=" + std::string(value)};
  SKIFF_CHECK(parse_server_options(flags));
  return {};
}

}  // namespace skiff::server
