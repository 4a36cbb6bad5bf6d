// Authentication, authorization and audit flags of `skiff server`, named as in kube-apiserver where
// it has them.
#pragma once

#include <string>
#include <vector>

#include "skiff/controlplane/apiserver/access.hpp"
#include "skiff/controlplane/registry/admission_settings.hpp"
#include "skiff/program/cmdutil/flags.hpp"

namespace skiff::daemon {

struct ServerOptions;

struct AccessOptions {
  std::string join_token_file;  // --token-file
  std::string agent_token_file;

  std::vector<std::string> enabled_admission;  // plugins in addition to the defaults
  std::vector<std::string> disabled_admission;
  std::string admission_config;  // a file: AdmissionConfiguration

  apiserver::AccessSettings access;  // settings that need no parsing
  std::string token_file;            // static token file (token_file.hpp); "": none
  std::string oidc_issuer;
  std::string oidc_client;
  std::string oidc_ca;  // a file
  std::string oidc_username_claim = "sub";
  std::string oidc_username_prefix;  // "": ISSUER#, except for email addresses; "-": none
  std::string oidc_groups_claim;
  std::string oidc_groups_prefix;
  std::vector<std::string> oidc_required;  // CLAIM=VALUE
  std::string token_webhook_ttl;
  std::string authorization_webhook_authorized_ttl;
  std::string authorization_webhook_unauthorized_ttl;
};

// Builds the settings from the flags, with defaults relative to `data_dir`.
Result<apiserver::AccessSettings> access_settings(const AccessOptions& options,
                                                  const std::string& data_dir);

// Builds the admission plugin settings, reading --admission-control-config-file and the files it
// refers to.
Result<std::shared_ptr<const registry::AdmissionSettings>> admission_settings(
    const AccessOptions& options);

void add_access_flags(cmdutil::Flags& flags, AccessOptions& options);

// Replaces --token and --agent-token with the contents of their files, as k3s does. Blocks.
Result<void> read_join_token_files(ServerOptions& options);

}  // namespace skiff::daemon
