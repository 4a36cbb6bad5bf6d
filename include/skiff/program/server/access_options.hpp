// The flags for authentication, authorization, admission and audit, named as kube-apiserver's.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "skiff/controlplane/apiserver/access.hpp"
#include "skiff/controlplane/apiserver/apiserver.hpp"
#include "skiff/controlplane/registry/admission_settings.hpp"
#include "skiff/lib/base/result.hpp"
#include "skiff/program/daemon/settings.hpp"

namespace skiff::server {

struct OidcOptions {
  std::string issuer;
  std::string client;
  std::string ca;  // a file
  std::string username_claim = "sub";
  std::string username_prefix;  // "": ISSUER#, except for email addresses; "-": none
  std::string groups_claim;
  std::string groups_prefix;
  std::vector<daemon::KeyValue> required;
};

struct AccessOptions {
  apiserver::AccessSettings settings;
  OidcOptions oidc;
  std::string request_header_ca;               // a file
  std::string token_file;                      // see parse_token_file(); "": none
  std::vector<std::string> enabled_admission;  // plugins in addition to the defaults
  std::vector<std::string> disabled_admission;
  std::string admission_config;  // a file: AdmissionConfiguration

  // Set by load_files().
  std::vector<apiserver::StaticToken> static_tokens;
  std::shared_ptr<const registry::AdmissionSettings> admission;

  void add_flags(cmdutil::Flags& flags);
  // Checks combinations of flags, and fills in the defaults in `data_dir`. Call once.
  Result<void> complete(const std::string& data_dir);
  // Reads the files but those in `settings`, which apiserver::Access reads. Blocks.
  Result<void> load_files();
  Result<std::shared_ptr<const registry::AdmissionSettings>> read_admission() const;
};

// Parses --token-auth-file, as kube-apiserver does. Source: "Static token file" in the Kubernetes
// documentation; quoting is RFC 4180's.

// Parses lines of TOKEN,NAME,UID with optional "GROUP,...". Lines without a token are skipped.
// Fails with bad_request, naming the line.
Result<std::vector<apiserver::StaticToken>> parse_token_file(std::string_view text);

// Appends the tokens in the file at `path`, unless that is "".
Result<void> add_token_file(const std::string& path, std::vector<apiserver::StaticToken>& tokens);

}  // namespace skiff::server
