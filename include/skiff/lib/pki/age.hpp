// Passphrase encryption of files in the age format (https://age-encryption.org/v1), interoperable
// with `age -d FILE` and `age -p`. Handles any length in bounded memory: each 64 KiB chunk is
// authenticated with its position, so modification, reordering and truncation are detected.
//
// The key is derived with scrypt (RFC 7914), which costs a quarter of a second and 64 MiB per guess
// (docs/decisions/0003-libraries.md).
#pragma once

#include <memory>
#include <string>
#include <string_view>

#include "skiff/lib/base/random.hpp"
#include "skiff/lib/base/result.hpp"

namespace skiff::pki {

// The first bytes of an encrypted file.
inline constexpr std::string_view kAgeMagic = "age-encryption.org/v1\n";

// log2 of scrypt's N: each step doubles time and memory (1 KiB for each of N).
inline constexpr int kAgeWorkFactor = 16;
inline constexpr int kMaxAgeWorkFactor = 20;  // limit when decrypting: 1 GiB

// A streaming encryptor. The caller must write all returned bytes in order.
class AgeEncryptor {
 public:
  // Blocks during key derivation.
  AgeEncryptor(Random& random, std::string_view passphrase, int work = kAgeWorkFactor);
  ~AgeEncryptor();
  AgeEncryptor(const AgeEncryptor&) = delete;
  AgeEncryptor& operator=(const AgeEncryptor&) = delete;

  std::string add(std::string_view bytes);  // may be empty
  std::string finish();                     // returns the final bytes; call once

 private:
  struct Stream;
  std::unique_ptr<Stream> stream_;
  std::string header_;  // the header, until it has been returned
  std::string chunk_;
};

// A streaming decryptor. It returns only authenticated bytes, but truncation is detected by
// finish(), so do not rely on the output before then.
class AgeDecryptor {
 public:
  explicit AgeDecryptor(std::string passphrase);
  ~AgeDecryptor();
  AgeDecryptor(const AgeDecryptor&) = delete;
  AgeDecryptor& operator=(const AgeDecryptor&) = delete;

  // Fails with unauthorized for a wrong passphrase, and with invalid if the file is modified or not
  // in age format. Blocks for key derivation when the header is complete. Do not call again after a
  // failure.
  Result<std::string> add(std::string_view bytes);
  Result<std::string> finish();

 private:
  struct Stream;
  Result<bool> read_header();  // false: more input is needed

  std::string passphrase_;
  std::unique_ptr<Stream> stream_;  // null until the header was read
  std::string buffer_;
};

}  // namespace skiff::pki
