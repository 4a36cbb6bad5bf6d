// Expands the nginx variables in annotations for a request. Pure.
#pragma once

#include <span>

#include "config/route.hpp"
#include "skiff/lib/http/message.hpp"

namespace skiff::ingress {

// `text` is a URL or a part of one. Values are percent-encoded, so that a client cannot add URL
// components. `groups` are the values of $0 to $9.
std::string expand_for(std::string_view text, const http::Request& request, const Route& route,
                       std::span<const std::string> groups = {});

// The path and query for the backend of a route with a `rewrite_template`. Returns nullopt if the
// groups form a ".." segment, which would leave the directory that the template names.
std::optional<std::string> rewritten_target(const http::Request& request, const Route& route,
                                            std::span<const std::string> groups);

// Whether a template has a scheme. A rewrite to such a URL is a redirect.
bool is_absolute_url(std::string_view text);

}  // namespace skiff::ingress
