#include "skiff/lib/pki/password.hpp"

#include <crypt.h>
#include <openssl/crypto.h>

#include "openssl.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/pki/md5.hpp"

namespace skiff::pki {
namespace {

constexpr int kMaxBcryptCost = 14;
constexpr int kMaxShaCryptRounds = 1'000'000;
constexpr std::size_t kMaxPasswordBytes = 256;  // the cost of most formats grows with the length
constexpr std::string_view kApr1 = "$apr1$", kSha = "{SHA}", kSaltedSha = "{SSHA}",
                           kPlain = "{PLAIN}";
constexpr std::string_view kCryptAlphabet =
    "./0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";

std::string message_digest(const EVP_MD* algorithm, std::string_view bytes) {
  unsigned char out[EVP_MAX_MD_SIZE];
  unsigned size = 0;
  ensure_openssl(EVP_Digest(bytes.data(), bytes.size(), out, &size, algorithm, nullptr) == 1,
                 "hash");
  return {reinterpret_cast<const char*>(out), size};
}

// The default format of htpasswd. It is MD5 crypt with another prefix, which enters the digest, so
// libcrypt cannot compute it.
std::string apr1_hash(const std::string& password, std::string_view setting) {
  setting.remove_prefix(kApr1.size());
  const std::string salt(next_token(setting, '$').substr(0, 8));
  const std::string alternate = md5(password + salt + password);
  std::string input = password + std::string(kApr1) + salt;
  for (std::size_t i = 0; i < password.size(); ++i) input += alternate[i % alternate.size()];
  for (std::size_t n = password.size(); n > 0; n /= 2) input += n % 2 == 1 ? '\0' : password[0];
  std::string digest = md5(input);
  for (int round = 0; round < 1000; ++round) {
    const bool odd = round % 2 == 1;
    digest = md5((odd ? password : digest) + (round % 3 != 0 ? salt : "") +
                 (round % 7 != 0 ? password : "") + (odd ? digest : password));
  }
  std::string out = std::string(kApr1) + salt + "$";
  unsigned pending = 0, bits = 0;  // base 64, least significant bits first
  for (const std::size_t index : {12, 6, 0, 13, 7, 1, 14, 8, 2, 15, 9, 3, 5, 10, 4, 11}) {
    pending |= unsigned{static_cast<unsigned char>(digest[index])} << bits;
    for (bits += 8; bits >= 6; bits -= 6, pending /= 64) out += kCryptAlphabet[pending % 64];
  }
  return out + kCryptAlphabet[pending];
}

// RFC 2307: the salt, if any, follows the SHA-1 digest.
std::string sha1_hash(const std::string& password, std::string_view prefix, std::string_view hash) {
  constexpr std::size_t kDigestBytes = 20;
  const auto stored = base64_decode(hash.substr(prefix.size()));
  if (!stored || stored->size() < kDigestBytes) return "";
  const std::string salt = stored->substr(kDigestBytes);
  return std::string(prefix) + base64_encode(message_digest(EVP_sha1(), password + salt) + salt);
}

// Hashes `password` with the format, cost and salt of `hash`. Returns "" on failure.
std::string hash_with_setting(const std::string& password, std::string_view hash) {
  if (hash.starts_with(kApr1)) return apr1_hash(password, hash);
  if (hash.starts_with(kSha)) return sha1_hash(password, kSha, hash);
  if (hash.starts_with(kSaltedSha)) return sha1_hash(password, kSaltedSha, hash);
  if (hash.starts_with(kPlain)) return std::string(kPlain) + password;
  const auto memory = std::make_unique<crypt_data>();
  const char* out =
      ::crypt_rn(password.c_str(), std::string(hash).c_str(), memory.get(), sizeof(crypt_data));
  return out != nullptr ? out : "";
}

}  // namespace

std::string md5(std::string_view bytes) {
  init_openssl();
  return message_digest(EVP_md5(), bytes);
}

Result<void> check_password_hash(std::string_view hash) {
  for (const std::string_view prefix : {kApr1, kSha, kSaltedSha, kPlain, std::string_view("$1$")}) {
    if (hash.starts_with(prefix)) return {};
  }
  if (hash.starts_with("$2a$") || hash.starts_with("$2b$") || hash.starts_with("$2y$")) {
    if (parse_integer<int>(hash.substr(4, 2)).value_or(INT_MAX) <= kMaxBcryptCost) return {};
    return invalid(fmt::format("the bcrypt cost must be at most {}", kMaxBcryptCost));
  }
  if (hash.starts_with("$5$") || hash.starts_with("$6$")) {
    std::string_view rest = hash.substr(3);
    if (next_token(rest, '=') != "rounds") return {};
    if (parse_integer<int>(next_token(rest, '$')).value_or(INT_MAX) <= kMaxShaCryptRounds) {
      return {};
    }
    return invalid(fmt::format("SHA crypt must have at most {} rounds", kMaxShaCryptRounds));
  }
  constexpr std::size_t kDesLength = 13;
  if (hash.size() == kDesLength && hash.find_first_not_of(kCryptAlphabet) == hash.npos) return {};
  return invalid("the password hash has an unknown format");
}

bool verify_password(std::string_view password, std::string_view hash) {
  // libcrypt would ignore what follows a NUL.
  if (password.size() > kMaxPasswordBytes || password.find('\0') != password.npos ||
      !check_password_hash(hash)) {
    return false;
  }
  init_openssl();
  return constant_time_equal(hash_with_setting(std::string(password), hash), hash);
}

}  // namespace skiff::pki
