// Parses --token-auth-file, as kube-apiserver does. Source: "Static token file" in the Kubernetes
// documentation; quoting is RFC 4180's.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "skiff/controlplane/apiserver/apiserver.hpp"
#include "skiff/lib/base/result.hpp"

namespace skiff::server {

// Parses lines of TOKEN,NAME,UID with optional "GROUP,...". Lines without a token are skipped.
// Fails with bad_request, naming the line.
Result<std::vector<apiserver::StaticToken>> parse_token_file(std::string_view text);

// Appends the tokens in the file at `path`, unless that is "".
Result<void> add_token_file(const std::string& path, std::vector<apiserver::StaticToken>& tokens);

}  // namespace skiff::server
