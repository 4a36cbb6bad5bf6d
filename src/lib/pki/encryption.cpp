// AES-256-GCM envelopes for encryption at rest.
#include "skiff/lib/pki/encryption.hpp"

#include <openssl/crypto.h>

#include <algorithm>
#include <array>
#include <limits>
#include <set>

#include "openssl.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/pki/keys.hpp"

namespace skiff::pki {
namespace {

constexpr std::uint8_t kVersion = 1;
constexpr std::size_t kKeyBytes = 32;
constexpr std::size_t kIdBytes = 8;
constexpr std::size_t kNonceBytes = 12;
constexpr std::size_t kTagBytes = 16;
constexpr std::size_t kHeaderBytes = 1 + kIdBytes + kNonceBytes;
constexpr std::string_view kIdContext{"skiff seal key\0", 15};

// Wiped on destruction.
struct Key {
  std::array<std::uint8_t, kKeyBytes> bytes{};
  std::string id;  // raw

  Key() = default;
  Key(const Key&) = default;
  Key& operator=(const Key&) = default;
  ~Key() { OPENSSL_cleanse(bytes.data(), bytes.size()); }
};

void wipe(std::string& text) { OPENSSL_cleanse(text.data(), text.size()); }

std::string id_of(const Key& key) {
  std::string text(kIdContext);
  text.append(reinterpret_cast<const char*>(key.bytes.data()), key.bytes.size());
  std::string id = sha256(text).substr(0, kIdBytes);
  wipe(text);
  return id;
}

Key new_key(Random& random) {
  Key key;
  random.fill(key.bytes);
  key.id = id_of(key);
  return key;
}

Result<Key> parse_key(std::string_view line, std::size_t number) {
  auto raw = base64_decode(line);
  Key key;
  const bool valid = raw && raw->size() == kKeyBytes;
  if (valid) std::copy(raw->begin(), raw->end(), reinterpret_cast<char*>(key.bytes.data()));
  if (raw) wipe(*raw);
  if (!valid) {
    return Error{Code::bad_request, fmt::format("line {} is not a valid key: expected 32 bytes in "
                                                "base64, as printed by \"openssl rand -base64 32\"",
                                                number)};
  }
  key.id = id_of(key);
  return key;
}

int length(std::string_view s) { return static_cast<int>(s.size()); }

// Starts to encrypt or decrypt with the nonce in `envelope`, and adds the associated data: version,
// key ID and name.
CipherPtr begin_cipher(const Key& key, std::string_view envelope, std::string_view name,
                       bool encrypting) {
  CipherPtr context(EVP_CIPHER_CTX_new());
  ensure_openssl(
      context && EVP_CipherInit_ex(context.get(), EVP_aes_256_gcm(), nullptr, key.bytes.data(),
                                   octets(envelope) + 1 + kIdBytes, encrypting ? 1 : 0) == 1,
      "initialize a cipher");
  int ignored = 0;
  for (const std::string_view part : {envelope.substr(0, 1 + kIdBytes), name}) {
    ensure_openssl(
        EVP_CipherUpdate(context.get(), nullptr, &ignored, octets(part), length(part)) == 1,
        "authenticate");
  }
  return context;
}

}  // namespace

struct EncryptionKeys::Impl {
  std::vector<Key> keys;
};

EncryptionKeys::EncryptionKeys() : impl_(std::make_shared<Impl>()) {}

Result<EncryptionKeys> EncryptionKeys::parse(std::string_view text) {
  auto impl = std::make_shared<Impl>();
  std::set<std::string> seen;
  std::size_t number = 0;
  while (!text.empty()) {
    const std::string_view line = trim(next_token(text, '\n'));
    ++number;
    if (line.empty() || line.front() == '#') continue;
    SKIFF_TRY(const Key key, parse_key(line, number));
    if (seen.insert(key.id).second) impl->keys.push_back(key);
  }
  if (impl->keys.empty()) return Error{Code::bad_request, "no key found"};
  return EncryptionKeys(std::move(impl));
}

EncryptionKeys EncryptionKeys::generate(Random& random) {
  return EncryptionKeys(std::make_shared<Impl>(Impl{{new_key(random)}}));
}

std::string EncryptionKeys::to_text() const {
  std::string out;
  for (const Key& key : impl_->keys) {
    std::string raw(reinterpret_cast<const char*>(key.bytes.data()), key.bytes.size());
    out += base64_encode(raw) + "\n";
    wipe(raw);
  }
  return out;
}

EncryptionKeys EncryptionKeys::with_new_key(Random& random) const { return with(generate(random)); }

EncryptionKeys EncryptionKeys::with(const EncryptionKeys& first) const {
  auto impl = std::make_shared<Impl>();
  std::set<std::string_view> seen;
  for (const Impl* list : {first.impl_.get(), impl_.get()}) {
    for (const Key& key : list->keys) {
      if (seen.insert(key.id).second) impl->keys.push_back(key);
    }
  }
  return EncryptionKeys(std::move(impl));
}

Result<EncryptionKeys> EncryptionKeys::select(std::string_view id) const {
  for (const Key& key : impl_->keys) {
    if (to_hex(key.id) == id) return EncryptionKeys(std::make_shared<Impl>(Impl{{key}}));
  }
  return Error{Code::not_found, "the key " + std::string(id) + " is missing"};
}

std::size_t EncryptionKeys::size() const noexcept { return impl_->keys.size(); }

std::vector<std::string> EncryptionKeys::ids() const {
  std::vector<std::string> out;
  for (const Key& key : impl_->keys) out.push_back(to_hex(key.id));
  return out;
}

std::string EncryptionKeys::encrypt(Random& random, std::string_view name,
                                    std::string_view value) const {
  SKIFF_ENSURE(value.size() < std::numeric_limits<int>::max() / 2,
               "the value is too large to encrypt");
  SKIFF_ENSURE(size() > 0, "there is no key to encrypt with");
  const Key& key = impl_->keys.front();
  std::string out;
  out.resize(value.size() + kEncryptionOverhead);
  out[0] = static_cast<char>(kVersion);
  std::copy(key.id.begin(), key.id.end(), out.begin() + 1);
  auto* data = writable_octets(out);
  random.fill({data + 1 + kIdBytes, kNonceBytes});

  const CipherPtr context = begin_cipher(key, out, name, true);
  int n = 0;
  ensure_openssl(
      EVP_EncryptUpdate(context.get(), data + kHeaderBytes, &n, octets(value), length(value)) == 1,
      "encrypt");
  int rest = 0;
  ensure_openssl(EVP_EncryptFinal_ex(context.get(), data + kHeaderBytes + n, &rest) == 1,
                 "encrypt");
  ensure_openssl(EVP_CIPHER_CTX_ctrl(context.get(), EVP_CTRL_GCM_GET_TAG, kTagBytes,
                                     data + kHeaderBytes + value.size()) == 1,
                 "encrypt");
  return out;
}

Result<std::string> EncryptionKeys::decrypt(std::string_view name,
                                            std::string_view encrypted) const {
  const auto key_id = encrypted_with(encrypted);
  if (!key_id) {
    return Error{Code::invalid, "the encrypted value of " + std::string(name) +
                                    " is corrupt, or was written by a newer version of skiff"};
  }
  const std::string_view id = encrypted.substr(1, kIdBytes);
  const auto key = std::ranges::find(impl_->keys, id, &Key::id);
  if (key == impl_->keys.end()) {
    return Error{Code::not_found, std::string(name) + " is encrypted with the key " + *key_id +
                                      ", which is missing"};
  }
  const std::string_view ciphertext =
      encrypted.substr(kHeaderBytes, encrypted.size() - kHeaderBytes - kTagBytes);
  std::array<unsigned char, kTagBytes> tag{};
  std::copy(encrypted.end() - kTagBytes, encrypted.end(), reinterpret_cast<char*>(tag.data()));
  std::string out(ciphertext.size(), '\0');
  auto* data = writable_octets(out);
  const CipherPtr context = begin_cipher(*key, encrypted, name, false);
  int n = 0;
  ensure_openssl(
      EVP_DecryptUpdate(context.get(), data, &n, octets(ciphertext), length(ciphertext)) == 1,
      "open");
  ensure_openssl(
      EVP_CIPHER_CTX_ctrl(context.get(), EVP_CTRL_GCM_SET_TAG, kTagBytes, tag.data()) == 1, "open");
  int rest = 0;
  if (EVP_DecryptFinal_ex(context.get(), data + n, &rest) != 1) {
    ERR_clear_error();
    wipe(out);
    return Error{Code::invalid, "the encrypted value of " + std::string(name) +
                                    " was altered, or belongs to another object"};
  }
  return out;
}

std::optional<std::string> encrypted_with(std::string_view encrypted) {
  if (encrypted.size() < kEncryptionOverhead ||
      static_cast<std::uint8_t>(encrypted[0]) != kVersion) {
    return std::nullopt;
  }
  return to_hex(encrypted.substr(1, kIdBytes));
}

}  // namespace skiff::pki
