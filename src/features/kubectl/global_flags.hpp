// The flags that the real kubectl takes with every verb, apart from those of Request.
#pragma once

#include <string>

#include "skiff/api/client/http_client.hpp"
#include "skiff/program/cmdutil/flags.hpp"

namespace skiff::kubectl {

// They take precedence over the kubeconfig.
struct ConnectionFlags {
  std::string server;
  std::string token;
  std::string certificate_authority;
  std::string client_certificate;
  std::string client_key;
  std::string tls_server_name;
  bool insecure = false;
  Duration request_timeout{};

  void add_to(cmdutil::Flags& flags);
  // Reads the files that the flags name. Blocks.
  Result<void> apply(client::ClusterAccess& access) const;
};

// Adds the flags that concern only the real kubectl's caches, logs and transport. Those that would
// change a command's meaning, and that skiff lacks, get an error that says so.
void add_compatibility_flags(cmdutil::Flags& flags);

}  // namespace skiff::kubectl
