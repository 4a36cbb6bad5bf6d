// Key derivation from a secret that a person may have chosen. Thread-safe.
#pragma once

#include <string>
#include <string_view>

namespace skiff::pki {

// Returns 32 bytes from PBKDF2-HMAC-SHA256 (RFC 8018) with the 600,000 iterations that OWASP
// recommends. Takes up to a few seconds on small boards: keep it off the event loop.
std::string derive_key(std::string_view secret, std::string_view salt);

// Returns the 32 bytes of HMAC-SHA256 (RFC 2104).
std::string hmac(std::string_view key, std::string_view message);

}  // namespace skiff::pki
