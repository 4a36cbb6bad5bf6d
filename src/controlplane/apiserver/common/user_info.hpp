// Converts between the API server's users and authentication.k8s.io/v1 UserInfo.
#pragma once

#include "skiff/api/views/authentication.hpp"
#include "skiff/controlplane/registry/registry.hpp"
#include "skiff/lib/http/message.hpp"

namespace skiff::apiserver {

// Omits empty fields other than the name.
api::Value user_info(const registry::User& user);
registry::User user_of(api::authenticationv1::UserInfo info);
// Adds the group system:authenticated, unless an authenticator has said that it is one or is none.
registry::UserPtr authenticated(registry::User user);
// Sets user.extra from the headers PREFIXKEY: VALUE, which are repeated for more values. KEY is
// percent-encoded.
void read_extra(const http::Headers& headers, std::span<const std::string> prefixes,
                registry::User& user);

}  // namespace skiff::apiserver
