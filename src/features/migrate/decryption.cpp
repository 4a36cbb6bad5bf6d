#include "decryption.hpp"

#include <openssl/evp.h>
#include <sodium/core.h>
#include <sodium/crypto_secretbox.h>

#include <memory>
#include <optional>
#include <tuple>

#include "skiff/api/views/config.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::migrate {
namespace {

constexpr std::string_view kEncryptedPrefix = "k8s:enc:";
constexpr std::size_t kCbcIvSize = 16;
constexpr std::size_t kGcmNonceSize = 12;
constexpr std::size_t kGcmTagSize = 16;

const unsigned char* bytes_of(std::string_view text) {
  return reinterpret_cast<const unsigned char*>(text.data());
}
unsigned char* buffer_of(std::string& text) {
  return reinterpret_cast<unsigned char*>(text.data());
}

// `tag` and `associated` are empty for CBC.
std::optional<std::string> decrypt_aes(const std::string& mode, std::string_view secret,
                                       std::string_view iv, std::string_view ciphertext,
                                       std::string tag, std::string_view associated) {
  const std::string name = fmt::format("aes-{}-{}", secret.size() * 8, mode);
  const EVP_CIPHER* cipher = EVP_get_cipherbyname(name.c_str());
  const std::unique_ptr<EVP_CIPHER_CTX, decltype(&EVP_CIPHER_CTX_free)> context(
      EVP_CIPHER_CTX_new(), EVP_CIPHER_CTX_free);
  EVP_CIPHER_CTX* c = context.get();
  if (!cipher || !c || ciphertext.size() > INT_MAX / 2) return std::nullopt;
  if (EVP_DecryptInit_ex(c, cipher, nullptr, bytes_of(secret), bytes_of(iv)) != 1) return {};
  int size = 0;
  if (!tag.empty() &&
      (EVP_CIPHER_CTX_ctrl(c, EVP_CTRL_AEAD_SET_TAG, kGcmTagSize, tag.data()) != 1 ||
       EVP_DecryptUpdate(c, nullptr, &size, bytes_of(associated),
                         static_cast<int>(associated.size())) != 1)) {
    return std::nullopt;
  }
  std::string out(ciphertext.size() + EVP_MAX_BLOCK_LENGTH, '\0');
  int last = 0;
  if (EVP_DecryptUpdate(c, buffer_of(out), &size, bytes_of(ciphertext),
                        static_cast<int>(ciphertext.size())) != 1 ||
      EVP_DecryptFinal_ex(c, buffer_of(out) + size, &last) != 1) {
    return std::nullopt;
  }
  out.resize(static_cast<std::size_t>(size) + static_cast<std::size_t>(last));
  return out;
}

std::optional<std::string> decrypt_aescbc(std::string_view secret, std::string_view data) {
  if (data.size() < kCbcIvSize) return std::nullopt;
  return decrypt_aes("cbc", secret, data.substr(0, kCbcIvSize), data.substr(kCbcIvSize), "", "");
}

std::optional<std::string> decrypt_aesgcm(std::string_view secret, std::string_view data,
                                          std::string_view key) {
  if (data.size() < kGcmNonceSize + kGcmTagSize) return std::nullopt;
  const std::size_t tag_at = data.size() - kGcmTagSize;
  return decrypt_aes("gcm", secret, data.substr(0, kGcmNonceSize),
                     data.substr(kGcmNonceSize, tag_at - kGcmNonceSize),
                     std::string(data.substr(tag_at)), key);
}

std::optional<std::string> decrypt_secretbox(std::string_view secret, std::string_view data) {
  if (secret.size() != crypto_secretbox_KEYBYTES || sodium_init() < 0 ||
      data.size() < crypto_secretbox_NONCEBYTES + crypto_secretbox_MACBYTES) {
    return std::nullopt;
  }
  const std::string_view box = data.substr(crypto_secretbox_NONCEBYTES);
  std::string out(box.size() - crypto_secretbox_MACBYTES, '\0');
  if (crypto_secretbox_open_easy(buffer_of(out), bytes_of(box), box.size(), bytes_of(data),
                                 bytes_of(secret)) != 0) {
    return std::nullopt;
  }
  return out;
}

}  // namespace

Result<Decryption> Decryption::from_configuration(const api::Value& configuration) {
  const api::configv1::EncryptionConfiguration view(configuration);
  if (view.kind() != "EncryptionConfiguration" && view.kind() != "EncryptionConfig")
    return invalid("not an EncryptionConfiguration");
  Decryption out;
  for (const auto resources : view.resources()) {
    for (const auto provider : resources.providers()) {
      const std::tuple<const char*, Cipher, api::configv1::CipherConfiguration> ciphers[] = {
          {"aescbc", Cipher::aescbc, provider.aescbc()},
          {"aesgcm", Cipher::aesgcm, provider.aesgcm()},
          {"secretbox", Cipher::secretbox, provider.secretbox()}};
      for (const auto& [name, cipher, settings] : ciphers) {
        for (const auto key : settings.keys()) {
          const auto& key_name = key.name();
          Result<std::string> secret = base64_decode(key.secret());
          if (!secret) return annotate(secret.error(), "key " + key_name);
          std::string prefix = std::string(kEncryptedPrefix) + name + ":v1:" + key_name + ":";
          out.keys_.push_back({cipher, std::move(prefix), std::move(*secret)});
        }
      }
    }
  }
  return out;
}

Result<std::string> Decryption::decrypt(std::string_view key, std::string value) const {
  if (!value.starts_with(kEncryptedPrefix)) return value;
  if (value.starts_with(std::string(kEncryptedPrefix) + "kms:")) {
    return invalid("it is encrypted by a KMS plugin; rewrite it with another provider first");
  }
  for (const Key& candidate : keys_) {
    if (!value.starts_with(candidate.prefix)) continue;
    const std::string_view data = std::string_view(value).substr(candidate.prefix.size());
    const std::string& secret = candidate.secret;
    std::optional<std::string> plain =
        candidate.cipher == Cipher::aescbc   ? decrypt_aescbc(secret, data)
        : candidate.cipher == Cipher::aesgcm ? decrypt_aesgcm(secret, data, key)
                                             : decrypt_secretbox(secret, data);
    // CBC is not authenticated: one wrong key in 256 yields valid padding.
    if (plain && (plain->starts_with("k8s") || plain->starts_with("{\""))) return *std::move(plain);
  }
  return invalid("no key decrypts it; set --encryption-config to the cluster's configuration");
}

}  // namespace skiff::migrate
