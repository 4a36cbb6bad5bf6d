// Generates, parses and encodes keys.
#include "skiff/lib/pki/keys.hpp"

#include <openssl/core_names.h>
#include <openssl/crypto.h>
#include <openssl/ec.h>
#include <openssl/pem.h>
#include <openssl/ssl.h>

#include "openssl.hpp"
#include "skiff/lib/base/pem.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/pki/integrity.hpp"

namespace skiff::pki {
namespace {

constexpr char kCurve[] = "P-256";
constexpr std::size_t kScalarBytes = 32;  // bytes of a coordinate, and of a private key

using GroupPtr = std::unique_ptr<EC_GROUP, OpensslFree<EC_GROUP_free>>;
using PointPtr = std::unique_ptr<EC_POINT, OpensslFree<EC_POINT_free>>;

Result<void> check_key_type(const EVP_PKEY* key) {
  const int bits = EVP_PKEY_get_bits(key);
  const bool rsa = EVP_PKEY_is_a(key, "RSA") == 1 && bits >= 2048 && bits <= 8192;
  if (rsa || coordinate_size(key) != 0) return {};
  return invalid("unsupported key; use ECDSA P-256, P-384 or P-521, or RSA with 2048 to 8192 bits");
}

// A key file has no checksum, and holds both halves, so most damage leaves it readable.
// EVP_PKEY_pairwise_check() would test an RSA key's primes, which takes seconds on a small board.
Result<void> check_halves_match(EVP_PKEY* key) {
  constexpr std::string_view kText = "skiff key check";
  const MdCtxPtr signer(EVP_MD_CTX_new()), verifier(EVP_MD_CTX_new());
  ensure_openssl(signer && verifier, "allocate");
  auto size = static_cast<std::size_t>(EVP_PKEY_get_size(key));
  std::string signature(size, '\0');
  const bool match =
      EVP_DigestSignInit(signer.get(), nullptr, EVP_sha256(), nullptr, key) == 1 &&
      EVP_DigestSign(signer.get(), writable_octets(signature), &size, octets(kText),
                     kText.size()) == 1 &&
      EVP_DigestVerifyInit(verifier.get(), nullptr, EVP_sha256(), nullptr, key) == 1 &&
      EVP_DigestVerify(verifier.get(), octets(signature), size, octets(kText), kText.size()) == 1;
  ERR_clear_error();
  if (match) return {};
  return invalid("the key is damaged: its private and public parts do not match");
}

Result<PrivateKey> checked_private_key(PkeyPtr key) {
  SKIFF_CHECK(check_key_type(key.get()));
  SKIFF_CHECK(check_halves_match(key.get()));
  return PrivateKey(std::make_shared<const PrivateKey::Impl>(PrivateKey::Impl{std::move(key)}));
}

// Null unless the block starts with a key in PKCS #8, SEC 1 or PKCS #1. Go ignores what follows.
PkeyPtr private_key_in(const PemBlock& block) {
  const unsigned char* in = octets(block.bytes);
  PkeyPtr key(d2i_AutoPrivateKey(nullptr, &in, static_cast<long>(block.bytes.size())));
  ERR_clear_error();
  return key;
}

// Null unless the block holds a certificate or a SubjectPublicKeyInfo.
PkeyPtr public_key_in(const PemBlock& block) {
  if (const auto certificate = Certificate::from_der(block.bytes))
    return PkeyPtr(X509_get_pubkey(certificate->impl().x509.get()));
  return decode_der<PkeyPtr>(d2i_PUBKEY, block.bytes);
}

}  // namespace

bool is_damaged_block(const PemBlock& block) {
  init_openssl();
  if (block.label == "CERTIFICATE" || block.label == "PUBLIC KEY") {
    const bool is_readable = public_key_in(block) != nullptr;
    ERR_clear_error();
    return !is_readable;
  }
  if (block.label != "PRIVATE KEY" && block.label != "EC PRIVATE KEY" &&
      block.label != "RSA PRIVATE KEY")
    return false;
  const PkeyPtr key = private_key_in(block);
  return !key || (check_key_type(key.get()) && !check_halves_match(key.get()));
}

void init_openssl() {
  static const int once = OPENSSL_init_crypto(OPENSSL_INIT_NO_LOAD_CONFIG, nullptr);
  ensure_openssl(once == 1, "start");
}

void ensure_openssl(bool ok, const char* what) {
  if (ok) return;
  const unsigned long code = ERR_peek_last_error();
  const char* reason = ERR_reason_error_string(code);
  log::error("pki", "OpenSSL failed",
             {{"operation", what}, {"reason", reason != nullptr ? reason : "unknown"}});
  SKIFF_ENSURE(false, "unexpected OpenSSL failure");
}

BioPtr memory_bio() {
  BioPtr bio(BIO_new(BIO_s_mem()));
  ensure_openssl(bio != nullptr, "allocate");
  return bio;
}

std::string text_of(BIO* bio) {
  char* data = nullptr;
  const long size = BIO_get_mem_data(bio, &data);
  return {data, static_cast<std::size_t>(size)};
}

std::size_t count_pem_starts(std::string_view pem) {
  constexpr std::string_view kBegin = "-----BEGIN";
  std::size_t count = 0;
  for (std::size_t at = pem.find(kBegin); at != pem.npos; at = pem.find(kBegin, at + 1)) ++count;
  return count;
}

std::size_t coordinate_size(const EVP_PKEY* key) {
  char name[64] = "";
  std::size_t size = 0;
  if (EVP_PKEY_is_a(key, "EC") != 1) return 0;
  if (EVP_PKEY_get_group_name(key, name, sizeof name, &size) != 1) return 0;
  const int curve = OBJ_sn2nid(name);
  if (curve == NID_X9_62_prime256v1) return 32;
  if (curve == NID_secp384r1) return 48;
  return curve == NID_secp521r1 ? 66 : 0;
}

std::string key_parameter(const EVP_PKEY* key, const char* name, std::size_t size) {
  BIGNUM* raw = nullptr;
  ensure_openssl(EVP_PKEY_get_bn_param(key, name, &raw) == 1, "read a public key");
  const BnPtr number(raw);
  std::string bytes(size != 0 ? size : static_cast<std::size_t>(BN_num_bytes(raw)), '\0');
  ensure_openssl(BN_bn2binpad(raw, writable_octets(bytes), static_cast<int>(bytes.size())) > 0,
                 "read a public key");
  return bytes;
}

PrivateKey PrivateKey::generate(Random& random) {
  init_openssl();
  const GroupPtr group(EC_GROUP_new_by_curve_name(NID_X9_62_prime256v1));
  ensure_openssl(group != nullptr, "find the curve");
  const BIGNUM* order = EC_GROUP_get0_order(group.get());
  // Rejection sampling gives a uniform scalar in [1, order).
  BnPtr scalar;
  do {
    std::array<std::uint8_t, kScalarBytes> bytes{};
    random.fill(bytes);
    scalar.reset(BN_bin2bn(bytes.data(), static_cast<int>(bytes.size()), BN_secure_new()));
    OPENSSL_cleanse(bytes.data(), bytes.size());
    ensure_openssl(scalar != nullptr, "allocate");
    BN_set_flags(scalar.get(), BN_FLG_CONSTTIME);
  } while (BN_is_zero(scalar.get()) || BN_cmp(scalar.get(), order) >= 0);

  const PointPtr point(EC_POINT_new(group.get()));
  ensure_openssl(
      EC_POINT_mul(group.get(), point.get(), scalar.get(), nullptr, nullptr, nullptr) == 1,
      "derive a public key");
  std::array<unsigned char, 2 * kScalarBytes + 1> encoded{};
  ensure_openssl(EC_POINT_point2oct(group.get(), point.get(), POINT_CONVERSION_UNCOMPRESSED,
                                    encoded.data(), encoded.size(), nullptr) == encoded.size(),
                 "encode a public key");

  const ParamBuildPtr build(OSSL_PARAM_BLD_new());
  OSSL_PARAM_BLD_push_utf8_string(build.get(), OSSL_PKEY_PARAM_GROUP_NAME, kCurve, 0);
  OSSL_PARAM_BLD_push_octet_string(build.get(), OSSL_PKEY_PARAM_PUB_KEY, encoded.data(),
                                   encoded.size());
  OSSL_PARAM_BLD_push_BN(build.get(), OSSL_PKEY_PARAM_PRIV_KEY, scalar.get());
  const ParamsPtr params(OSSL_PARAM_BLD_to_param(build.get()));
  const PkeyCtxPtr context(EVP_PKEY_CTX_new_from_name(nullptr, "EC", nullptr));
  EVP_PKEY* key = nullptr;
  ensure_openssl(params && EVP_PKEY_fromdata_init(context.get()) == 1 &&
                     EVP_PKEY_fromdata(context.get(), &key, EVP_PKEY_KEYPAIR, params.get()) == 1,
                 "generate a key");
  return PrivateKey(std::make_shared<const Impl>(Impl{PkeyPtr(key)}));
}

Result<PrivateKey> PrivateKey::from_pem(std::string_view pem) {
  init_openssl();
  for (const PemBlock& block : decode_pem(pem)) {
    if (!block.is_private_key()) continue;
    if (auto key = private_key_in(block)) return checked_private_key(std::move(key));
  }
  return Error{Code::invalid, "not an unencrypted PEM private key"};
}

// SEC 1 for ECDSA and PKCS #1 for RSA, as kubeadm and k3s write them. The fabric8 Java client takes
// every PKCS #8 key for an RSA key.
std::string PrivateKey::to_pem() const {
  const BioPtr bio = memory_bio();
  ensure_openssl(PEM_write_bio_PrivateKey_traditional(bio.get(), impl_->key.get(), nullptr, nullptr,
                                                      0, nullptr, nullptr) == 1,
                 "encode a key");
  return text_of(bio.get());
}

PublicKey PrivateKey::public_key() const {
  const std::string der = to_der(i2d_PUBKEY, impl_->key.get());
  const auto* in = octets(der);
  PkeyPtr key(d2i_PUBKEY(nullptr, &in, static_cast<long>(der.size())));
  ensure_openssl(key != nullptr, "decode a public key");
  return to_public_key(std::move(key));
}

Result<PublicKey> PublicKey::from_pem(std::string_view pem) {
  init_openssl();
  for (const PemBlock& block : decode_pem(pem)) {
    if (PkeyPtr key = public_key_in(block)) return to_public_key(std::move(key));
  }
  return Error{Code::invalid, "not a PEM public key or certificate"};
}

// As in client-go, the content of a block counts, and not its label.
Result<std::vector<PublicKey>> PublicKey::all_from_pem(std::string_view pem) {
  init_openssl();
  const Error unreadable{Code::invalid, "a PEM block is not a valid key or certificate"};
  const std::vector<PemBlock> blocks = decode_pem(pem);
  if (blocks.size() != count_pem_starts(pem)) return unreadable;
  std::vector<PublicKey> out;
  for (const PemBlock& block : blocks) {
    if (PkeyPtr key = public_key_in(block)) {
      SKIFF_CHECK(check_key_type(key.get()));
      out.push_back(to_public_key(std::move(key)));
    } else if (auto secret = private_key_in(block)) {
      SKIFF_TRY(const PrivateKey checked, checked_private_key(std::move(secret)));
      out.push_back(checked.public_key());
    } else if (block.label != "EC PARAMETERS") {  // openssl ecparam writes them
      return unreadable;
    }
  }
  if (out.empty()) return Error{Code::invalid, "no PEM key found"};
  return out;
}

std::string PublicKey::to_pem() const {
  const BioPtr bio = memory_bio();
  ensure_openssl(PEM_write_bio_PUBKEY(bio.get(), impl_->key.get()) == 1, "encode a public key");
  return text_of(bio.get());
}

std::string PublicKey::id() const {
  return base64url_encode(sha256(to_der(i2d_PUBKEY, impl_->key.get())));
}

PublicKey::Point PublicKey::point() const {
  const EVP_PKEY* key = impl_->key.get();
  const std::size_t size = coordinate_size(key);
  if (size == 0) return {};
  return {base64url_encode(key_parameter(key, OSSL_PKEY_PARAM_EC_PUB_X, size)),
          base64url_encode(key_parameter(key, OSSL_PKEY_PARAM_EC_PUB_Y, size))};
}

}  // namespace skiff::pki
