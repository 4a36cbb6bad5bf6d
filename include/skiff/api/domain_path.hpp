#pragma once

#include <string_view>

namespace skiff::api {

// Whether `text` is a DNS subdomain, a slash and a URL path, such as "example.org/team".
bool is_domain_prefixed_path(std::string_view text);

}  // namespace skiff::api
