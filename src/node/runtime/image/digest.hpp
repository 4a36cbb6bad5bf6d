// SHA-256 image digests.
#pragma once

#include <string>
#include <string_view>

#include "skiff/lib/pki/keys.hpp"

namespace skiff::runtime {

using pki::Sha256;
using pki::sha256_hex;

// The hex digits of "sha256:<64 hex>"; empty when it is not one.
inline std::string sha256_digest_hex(std::string_view digest) {
  constexpr std::string_view kPrefix = "sha256:";
  if (!digest.starts_with(kPrefix)) return "";
  digest.remove_prefix(kPrefix.size());
  const bool hex = digest.find_first_not_of("0123456789abcdef") == std::string_view::npos;
  return hex && digest.size() == 64 ? std::string(digest) : "";
}

}  // namespace skiff::runtime
