// Decrypts the values that kube-apiserver has encrypted at rest with the providers aescbc, aesgcm
// and secretbox ("Encrypting Confidential Data at Rest" in the Kubernetes documentation).
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "skiff/api/value.hpp"

namespace skiff::migrate {

class Decryption {
 public:
  // Without keys.
  Decryption() = default;
  // Takes all keys of an EncryptionConfiguration, whichever resources they are for.
  static Result<Decryption> from_configuration(const api::Value& configuration);

  // Returns a value that is not encrypted unchanged. `key` is the value's key in the datastore.
  Result<std::string> decrypt(std::string_view key, std::string value) const;

 private:
  enum class Cipher : std::uint8_t { aescbc, aesgcm, secretbox };
  struct Key {
    Cipher cipher;
    std::string prefix;  // of the values that it has encrypted
    std::string secret;
  };

  std::vector<Key> keys_;
};

}  // namespace skiff::migrate
