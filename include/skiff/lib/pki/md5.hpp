// MD5, for protocols that use it as a checksum. It does not protect against forgery.
#pragma once

#include <string>
#include <string_view>

namespace skiff::pki {

// Returns the 16 bytes of the digest (RFC 1321). Thread-safe.
std::string md5(std::string_view bytes);

}  // namespace skiff::pki
