// Saves several key pairs with fewer disk flushes than save_key_pair() needs for each.
#pragma once

#include <map>
#include <string>

#include "skiff/lib/pki/certificate.hpp"

namespace skiff::pki {

// Writes DIR/NAME.crt and DIR/NAME.key for each name, durably. Each file is replaced atomically,
// but after a crash a key and its certificate may not match, so this is only for pairs that can be
// issued again. A pair that fails does not stop the others; the first error is returned. Blocking.
Result<void> save_replaceable_key_pairs(const std::string& directory,
                                        const std::map<std::string, KeyPair>& pairs);

}  // namespace skiff::pki
