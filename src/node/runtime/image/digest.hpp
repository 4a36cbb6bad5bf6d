// SHA-256 image digests.
#pragma once

#include <string>
#include <string_view>

#include "skiff/lib/pki/keys.hpp"

namespace skiff::runtime {

using pki::Sha256;
using pki::sha256_hex;

// The hex digits of "sha256:<64 hex>"; empty when it is not one.
std::string sha256_digest_hex(std::string_view digest);

}  // namespace skiff::runtime
