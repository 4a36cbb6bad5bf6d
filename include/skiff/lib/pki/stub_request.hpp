// The keys of pod certificates (KEP-4317), and the empty PKCS #10 requests that carry them.
#pragma once

#include <string>
#include <string_view>

#include "skiff/lib/pki/keys.hpp"

namespace skiff::pki {

struct StubRequest {
  std::string key_pem;  // PKCS #8
  std::string der;      // the request, signed with that key
};

// Generates a key of the type RSA3072, RSA4096, ECDSAP256, ECDSAP384, ECDSAP521 or ED25519, and
// fails with invalid for any other. Blocks, for up to several seconds with RSA.
Result<StubRequest> make_stub_request(std::string_view key_type);

// Returns the key of a request in DER form. Fails with invalid unless the key has one of those
// types and has signed the request.
Result<PublicKey> verify_stub_request(std::string_view der);

}  // namespace skiff::pki
