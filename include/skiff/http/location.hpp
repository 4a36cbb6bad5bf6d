// Resolution of a redirect's Location header (RFC 9110 section 10.2.2).
#pragma once

#include <string>

#include "skiff/http/message.hpp"

namespace skiff::http {

// The absolute URL, without fragment, that `location` denotes in a response from `base`. The result
// is not validated.
std::string resolve_location(const Url& base, std::string location);

}  // namespace skiff::http
