// age-encryption.org/v1 with its scrypt recipient. Names are those of its specification.
#include "skiff/lib/pki/age.hpp"

#include <openssl/core_names.h>
#include <openssl/crypto.h>
#include <openssl/kdf.h>
#include <openssl/params.h>

#include <algorithm>
#include <array>

#include "openssl.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/pki/kdf.hpp"

namespace skiff::pki {
namespace {

constexpr std::size_t kChunkBytes = 64 * 1024;
constexpr std::size_t kTagLength = 16;
constexpr std::size_t kNonceLength = 12;
constexpr std::size_t kSaltLength = 16;
constexpr std::size_t kFileKeyLength = 16;
constexpr std::size_t kPayloadNonceLength = 16;
constexpr std::size_t kMaxHeaderLength = 1024;
constexpr std::string_view kSaltLabel = "age-encryption.org/v1/scrypt";
constexpr std::string_view kStanza = "-> scrypt ";
constexpr std::string_view kFooter = "---";

using KdfPtr = std::unique_ptr<EVP_KDF, OpensslFree<EVP_KDF_free>>;
using KdfCtxPtr = std::unique_ptr<EVP_KDF_CTX, OpensslFree<EVP_KDF_CTX_free>>;
using Nonce = std::array<std::uint8_t, kNonceLength>;

// Bytes that are wiped on destruction.
struct Secret {
  std::string text;
  explicit Secret(std::string t) : text(std::move(t)) {}
  Secret(const Secret&) = delete;
  Secret& operator=(const Secret&) = delete;
  ~Secret() { OPENSSL_cleanse(text.data(), text.size()); }
};

std::string random_bytes(Random& random, std::size_t size) {
  std::string out(size, '\0');
  random.fill({writable_octets(out), size});
  return out;
}

// HKDF-SHA-256 (RFC 5869) for the 32 bytes of one key; an empty salt is none.
std::string hkdf_sha256(const Secret& key, std::string_view salt, std::string_view info) {
  const KdfPtr hkdf(EVP_KDF_fetch(nullptr, OSSL_KDF_NAME_HKDF, nullptr));
  const KdfCtxPtr context(EVP_KDF_CTX_new(hkdf.get()));
  ensure_openssl(context != nullptr, "HKDF");
  // OpenSSL only reads what these point at.
  const auto octets = [](const char* name, std::string_view bytes) {
    return OSSL_PARAM_construct_octet_string(name, const_cast<char*>(bytes.data()), bytes.size());
  };
  char digest[] = "SHA256";
  std::array<OSSL_PARAM, 5> params{
      OSSL_PARAM_construct_utf8_string(OSSL_KDF_PARAM_DIGEST, digest, 0),
      octets(OSSL_KDF_PARAM_KEY, key.text), octets(OSSL_KDF_PARAM_INFO, info),
      salt.empty() ? OSSL_PARAM_construct_end() : octets(OSSL_KDF_PARAM_SALT, salt),
      OSSL_PARAM_construct_end()};
  std::string out(32, '\0');
  ensure_openssl(
      EVP_KDF_derive(context.get(), writable_octets(out), out.size(), params.data()) == 1, "HKDF");
  return out;
}

std::string derive_scrypt(std::string_view passphrase, std::string_view salt, int work) {
  init_openssl();  // must precede other OpenSSL calls
  const std::string full = std::string(kSaltLabel) + std::string(salt);
  std::string out(32, '\0');
  constexpr std::uint64_t kBlockSize = 8;
  const std::uint64_t n = std::uint64_t{1} << static_cast<unsigned>(work);
  const std::uint64_t memory = 128 * kBlockSize * (n + 64);
  ensure_openssl(EVP_PBE_scrypt(passphrase.data(), passphrase.size(), octets(full), full.size(), n,
                                kBlockSize, 1, memory, writable_octets(out), out.size()) == 1,
                 "scrypt");
  return out;
}

// ChaCha20-Poly1305 (RFC 8439) with one key.
class Cipher {
 public:
  Cipher(const Secret& key, bool encrypts) : context_(EVP_CIPHER_CTX_new()), encrypts_(encrypts) {
    ensure_openssl(context_ && EVP_CipherInit_ex(context_.get(), EVP_chacha20_poly1305(), nullptr,
                                                 octets(key.text), nullptr, encrypts ? 1 : 0) == 1,
                   "initialize a cipher");
  }

  std::string encrypt(const Nonce& nonce, std::string_view text) {
    std::string out(text.size() + kTagLength, '\0');
    SKIFF_ENSURE(encrypts_ && run(nonce, text, out), "encryption failed");
    ensure_openssl(EVP_CIPHER_CTX_ctrl(context_.get(), EVP_CTRL_AEAD_GET_TAG, kTagLength,
                                       writable_octets(out) + text.size()) == 1,
                   "encrypt");
    return out;
  }

  // Returns false if authentication fails.
  bool decrypt(const Nonce& nonce, std::string_view encrypted, std::string& out) {
    if (encrypted.size() < kTagLength) return false;
    const std::string_view text = encrypted.substr(0, encrypted.size() - kTagLength);
    std::string tag(encrypted.substr(text.size()));
    out.assign(text.size(), '\0');
    ensure_openssl(
        EVP_CipherInit_ex(context_.get(), nullptr, nullptr, nullptr, nonce.data(), -1) == 1 &&
            EVP_CIPHER_CTX_ctrl(context_.get(), EVP_CTRL_AEAD_SET_TAG, kTagLength,
                                writable_octets(tag)) == 1,
        "open");
    if (run(nonce, text, out)) return true;
    ERR_clear_error();
    OPENSSL_cleanse(out.data(), out.size());
    out.clear();
    return false;
  }

 private:
  bool run(const Nonce& nonce, std::string_view text, std::string& out) {
    if (encrypts_) {
      ensure_openssl(
          EVP_CipherInit_ex(context_.get(), nullptr, nullptr, nullptr, nonce.data(), -1) == 1,
          "set a cipher's nonce");
    }
    int n = 0;
    int rest = 0;
    ensure_openssl(EVP_CipherUpdate(context_.get(), writable_octets(out), &n, octets(text),
                                    static_cast<int>(text.size())) == 1,
                   "run a cipher");
    return EVP_CipherFinal_ex(context_.get(), writable_octets(out) + n, &rest) == 1;
  }

  CipherPtr context_;
  bool encrypts_;
};

// The nonce encodes the chunk number and the last-chunk flag.
Nonce chunk_nonce(std::uint64_t number, bool last) {
  Nonce out{};
  for (std::size_t i = 0; i < 8; ++i) {
    out[kNonceLength - 2 - i] = static_cast<std::uint8_t>(number >> (8 * i));
  }
  out.back() = last ? 1 : 0;
  return out;
}

// Base64 as age writes it: canonical and without padding.
std::string unpadded_base64(std::string_view bytes) {
  std::string out = base64_encode(bytes);
  out.resize(std::min(out.size(), out.find('=')));
  return out;
}

Result<std::string> from_unpadded_base64(std::string_view text, std::size_t size) {
  std::string padded(text);
  padded.append((4 - padded.size() % 4) % 4, '=');
  const auto out = base64_decode(padded);
  if (out && out->size() == size && unpadded_base64(*out) == text) return out;
  return Error{Code::invalid, "the encrypted file's header is corrupt"};
}

struct Header {
  std::string salt;
  int work = 0;
  std::string wrapped;       // the file's key
  std::string_view mac;      // the MAC's text
  std::string_view covered;  // the bytes that the MAC covers
};

// `text` ends before the line end of its last line.
Result<Header> parse_header(std::string_view text) {
  const Error damaged{Code::invalid, "the encrypted file's header is corrupt"};
  Header h;
  const std::size_t end = text.rfind('\n');
  if (end == std::string_view::npos) return damaged;
  h.covered = text.substr(0, end + 1 + kFooter.size());
  h.mac = text.substr(std::min(text.size(), h.covered.size()));
  if (!h.mac.starts_with(' ')) return damaged;
  h.mac.remove_prefix(1);
  std::string_view rest = text.substr(0, end);
  rest.remove_prefix(std::min(rest.size(), kAgeMagic.size()));
  std::string_view stanza = next_token(rest, '\n');
  if (!stanza.starts_with(kStanza)) {
    return invalid("the file is encrypted to a key instead of a passphrase; decrypt it with age");
  }
  stanza.remove_prefix(kStanza.size());
  SKIFF_TRY(h.salt, from_unpadded_base64(next_token(stanza, ' '), kSaltLength));
  const auto work = parse_integer<unsigned>(stanza);
  if (!work || stanza.size() > 2 || stanza.front() == '0') return damaged;
  h.work = static_cast<int>(*work);
  if (h.work > kMaxAgeWorkFactor) {
    return Error{Code::invalid, "decrypting the file would require more than 1 GiB of memory"};
  }
  SKIFF_TRY(h.wrapped, from_unpadded_base64(rest, kFileKeyLength + kTagLength));
  return h;
}

}  // namespace

struct AgeEncryptor::Stream {
  Cipher cipher;
  std::uint64_t number = 0;
};

AgeEncryptor::AgeEncryptor(Random& random, std::string_view passphrase, int work) {
  // Use one large request, because small ones are served from a buffer meant for identifiers.
  const Secret entropy(random_bytes(random, kFileKeyLength + kSaltLength + kPayloadNonceLength));
  const Secret file_key(entropy.text.substr(0, kFileKeyLength));
  const std::string salt = entropy.text.substr(kFileKeyLength, kSaltLength);
  const std::string nonce = entropy.text.substr(kFileKeyLength + kSaltLength);
  const Secret wrapping(derive_scrypt(passphrase, salt, work));
  const std::string wrapped = Cipher(wrapping, true).encrypt(Nonce{}, file_key.text);
  header_ = fmt::format("{}{}{} {}\n{}\n{}", kAgeMagic, kStanza, unpadded_base64(salt), work,
                        unpadded_base64(wrapped), kFooter);
  const Secret mac_key(hkdf_sha256(file_key, "", "header"));
  header_ += " " + unpadded_base64(hmac(mac_key.text, header_)) + "\n" + nonce;
  const Secret payload(hkdf_sha256(file_key, nonce, "payload"));
  stream_ = std::make_unique<Stream>(Stream{Cipher(payload, true)});
}

AgeEncryptor::~AgeEncryptor() { OPENSSL_cleanse(chunk_.data(), chunk_.size()); }

std::string AgeEncryptor::add(std::string_view bytes) {
  std::string out = std::exchange(header_, "");
  while (!bytes.empty()) {
    // Hold a full chunk until it is known whether it is the last.
    if (chunk_.size() == kChunkBytes) {
      out += stream_->cipher.encrypt(chunk_nonce(stream_->number++, false), chunk_);
      chunk_.clear();
    }
    const std::size_t n = std::min(kChunkBytes - chunk_.size(), bytes.size());
    chunk_ += bytes.substr(0, n);
    bytes.remove_prefix(n);
  }
  return out;
}

std::string AgeEncryptor::finish() {
  return std::exchange(header_, "") +
         stream_->cipher.encrypt(chunk_nonce(stream_->number, true), chunk_);
}

struct AgeDecryptor::Stream {
  Cipher cipher;
  std::uint64_t number = 0;
};

AgeDecryptor::AgeDecryptor(std::string passphrase) : passphrase_(std::move(passphrase)) {}

AgeDecryptor::~AgeDecryptor() { OPENSSL_cleanse(passphrase_.data(), passphrase_.size()); }

Result<bool> AgeDecryptor::read_header() {
  const std::string_view begin = std::string_view(buffer_).substr(0, kAgeMagic.size());
  if (begin != kAgeMagic.substr(0, begin.size())) {
    return Error{Code::invalid, "not a passphrase-encrypted age file"};
  }
  const std::size_t footer = buffer_.find("\n" + std::string(kFooter));
  const std::size_t end = footer == std::string::npos ? footer : buffer_.find('\n', footer + 1);
  if (end == std::string::npos || buffer_.size() < end + 1 + kPayloadNonceLength) {
    if (buffer_.size() <= kMaxHeaderLength) return false;
    return Error{Code::invalid, "the encrypted file's header is corrupt"};
  }
  SKIFF_TRY(const Header header, parse_header(std::string_view(buffer_).substr(0, end)));
  const Secret wrapping(derive_scrypt(passphrase_, header.salt, header.work));
  Secret file_key("");
  if (!Cipher(wrapping, false).decrypt(Nonce{}, header.wrapped, file_key.text)) {
    return Error{Code::unauthorized, "incorrect passphrase"};
  }
  const Secret mac_key(hkdf_sha256(file_key, "", "header"));
  const std::string mac = unpadded_base64(hmac(mac_key.text, header.covered));
  if (!constant_time_equal(mac, header.mac)) {
    return Error{Code::invalid, "the encrypted file's header was altered"};
  }
  const Secret payload(
      hkdf_sha256(file_key, buffer_.substr(end + 1, kPayloadNonceLength), "payload"));
  stream_ = std::make_unique<Stream>(Stream{Cipher(payload, false)});
  buffer_.erase(0, end + 1 + kPayloadNonceLength);
  return true;
}

Result<std::string> AgeDecryptor::add(std::string_view bytes) {
  std::string out;
  while (!bytes.empty()) {
    // Buffer at most one chunk, regardless of the input size.
    const std::size_t n = std::min(bytes.size(), kChunkBytes);
    buffer_ += bytes.substr(0, n);
    bytes.remove_prefix(n);
    if (!stream_) {
      SKIFF_TRY(const bool ready, read_header());
      if (!ready) continue;
    }
    while (buffer_.size() > kChunkBytes + kTagLength) {
      std::string text;
      const std::string_view chunk = std::string_view(buffer_).substr(0, kChunkBytes + kTagLength);
      if (!stream_->cipher.decrypt(chunk_nonce(stream_->number++, false), chunk, text)) {
        return Error{Code::invalid, "the encrypted file was altered or is corrupt"};
      }
      out += text;
      buffer_.erase(0, kChunkBytes + kTagLength);
    }
  }
  return out;
}

Result<std::string> AgeDecryptor::finish() {
  const Error truncated{Code::invalid,
                        "the encrypted file is truncated: copy it again, or use another one"};
  if (!stream_) {
    if (buffer_.empty()) return Error{Code::invalid, "the encrypted file is empty"};
    SKIFF_TRY(const bool ready, read_header());
    if (!ready) return truncated;
  }
  std::string text;
  if (stream_->cipher.decrypt(chunk_nonce(stream_->number, true), buffer_, text)) {
    // Only an empty file has an empty chunk.
    if (!text.empty() || stream_->number == 0) return text;
    return Error{Code::invalid, "the encrypted file was altered or is corrupt"};
  }
  if (stream_->cipher.decrypt(chunk_nonce(stream_->number, false), buffer_, text)) return truncated;
  return Error{Code::invalid, "the encrypted file is truncated or was altered: use another one"};
}

}  // namespace skiff::pki
