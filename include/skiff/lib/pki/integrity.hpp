// Detects damage to stored CA certificates, whose own signatures TLS does not check.
#pragma once

#include <span>

#include "skiff/lib/base/pem.hpp"
#include "skiff/lib/pki/certificate.hpp"

namespace skiff::pki {

// Fails with invalid if `certificate` names itself or one of `known` as its issuer, but does not
// have that issuer's signature. One from an unknown issuer passes, so this establishes no trust.
Result<void> check_undamaged(const Certificate& certificate,
                             std::span<const Certificate> known = {});

// Whether the block does not hold the certificate or key that its label announces, or holds a key
// whose halves do not match. Other labels, and keys of unsupported types, are not damage.
bool is_damaged_block(const PemBlock& block);

}  // namespace skiff::pki
