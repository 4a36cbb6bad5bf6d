// Rules for callers that follow redirects; http::Client itself never does. Pure.
#pragma once

#include <string>
#include <string_view>

#include "skiff/lib/http/message.hpp"

namespace skiff::http {

// The absolute URL, without a fragment, that a Location header in the response to `from` refers to
// (RFC 3986, section 5.2). The result is not validated. It is empty if a relative path would
// make the path longer than 8 KiB.
std::string resolve_location(const Url& from, std::string location);

// Whether scheme, host and port are equal (RFC 6454). False if either URL is invalid.
bool same_origin(std::string_view a, std::string_view b);

}  // namespace skiff::http
