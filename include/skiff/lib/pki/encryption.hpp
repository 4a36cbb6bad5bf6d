// Encryption at rest: values are encrypted with AES-256-GCM (NIST SP 800-38D) under one of several
// keys, so that a key can be rotated while data encrypted with older keys stays readable.
//
// An encrypted value is one envelope, version 1:
//
//   byte 0        the version, 1
//   bytes 1-8     the key's id: the first 8 bytes of SHA-256 over "skiff seal key\0" and the key
//   bytes 9-20    the nonce, random for each encrypt()
//   then          the ciphertext, as long as the value
//   last 16       the authentication tag
//
// Version, key id and the name under which the value is stored are authenticated with it, so a
// value moved to another name fails to decrypt. Random nonces of 96 bits are safe for 2^32 values
// per key: rotate before that (four billion writes of Secrets).
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "skiff/lib/base/random.hpp"
#include "skiff/lib/base/result.hpp"

namespace skiff::pki {

// An ordered list of keys. The first encrypts; all decrypt. Immutable and thread-safe.
// Copies share the keys, which are wiped from memory when the last copy is destroyed.
class EncryptionKeys {
 public:
  // No keys. It cannot encrypt.
  EncryptionKeys();
  // Parses one base64-encoded 32-byte key per line (as from `openssl rand -base64 32`), skipping
  // blank lines and # comments. Fails with bad_request, giving the line number but never its
  // content.
  static Result<EncryptionKeys> parse(std::string_view text);
  // A single new key.
  static EncryptionKeys generate(Random& random);

  // The inverse of parse().
  std::string to_text() const;
  // Returns these keys preceded by a new one, which becomes the encryption key.
  EncryptionKeys with_new_key(Random& random) const;
  // Returns `first`, followed by those of these keys that it lacks.
  EncryptionKeys with(const EncryptionKeys& first) const;
  // Returns the key with this ID alone, or not_found.
  Result<EncryptionKeys> select(std::string_view id) const;

  bool contains(std::string_view id) const { return select(id).has_value(); }
  std::size_t size() const noexcept;
  // The keys' ids as 16 hexadecimal digits, in order. They reveal nothing about the keys.
  std::vector<std::string> ids() const;

  // `random` must be safe to use on the calling thread.
  std::string encrypt(Random& random, std::string_view name, std::string_view value) const;
  // Decrypts a value. Fails with invalid if the envelope is malformed, modified or bound to another
  // name, and with not_found, naming the key ID, if the key is missing.
  Result<std::string> decrypt(std::string_view name, std::string_view encrypted) const;

 private:
  struct Impl;
  explicit EncryptionKeys(std::shared_ptr<const Impl> impl) : impl_(std::move(impl)) {}
  std::shared_ptr<const Impl> impl_;
};

// The number of bytes that encrypt() adds.
inline constexpr std::size_t kEncryptionOverhead = 1 + 8 + 12 + 16;

// Returns the key ID of an envelope, or nullopt if the input is not an envelope.
std::optional<std::string> encrypted_with(std::string_view encrypted);

}  // namespace skiff::pki
