// Password hashes in the formats of htpasswd files: bcrypt, SHA-256 and SHA-512 crypt, MD5 crypt
// and DES crypt (by libcrypt), and $apr1$, {SHA}, {SSHA} and {PLAIN}. Thread-safe.
#pragma once

#include <string_view>

#include "skiff/lib/base/result.hpp"

namespace skiff::pki {

// Fails with Code::invalid if `hash` has another format, or a cost that takes more than about a
// second to verify. The message does not contain the hash.
Result<void> check_password_hash(std::string_view hash);

// False also if check_password_hash() fails or the password exceeds 256 bytes. Slow by design, so
// do not call it on the event loop.
bool verify_password(std::string_view password, std::string_view hash);

}  // namespace skiff::pki
