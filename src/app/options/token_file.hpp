// Parses --token-auth-file, as kube-apiserver does. Source: "Static token file" in the Kubernetes
// documentation; quoting is RFC 4180's.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "skiff/apiserver/apiserver.hpp"
#include "skiff/base/result.hpp"

namespace skiff::app {

// A line for each: TOKEN,NAME,UID and, where there are any, "GROUP,...". Lines without a token
// count for nothing. bad_request names the line that is wrong.
Result<std::vector<apiserver::StaticToken>> parse_token_file(std::string_view text);

// Appends those of the file at `path`; of none when that is "".
Result<void> add_token_file(const std::string& path, std::vector<apiserver::StaticToken>& tokens);

}  // namespace skiff::app
