// RSA and ECDSA signatures, and signed JSON Web Tokens (RFC 7515).
#include "skiff/lib/pki/signature.hpp"

#include <openssl/core_names.h>
#include <openssl/ec.h>
#include <openssl/rsa.h>

#include <algorithm>
#include <array>

#include "openssl.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::pki {
namespace {

constexpr std::size_t kMaxTokenBytes = 64 * 1024;
constexpr int kMinBits = 2048;
constexpr int kMaxBits = 16384;

using SignaturePtr = std::unique_ptr<ECDSA_SIG, OpensslFree<ECDSA_SIG_free>>;

struct Algorithm {
  std::string_view name;
  const EVP_MD* (*digest)();
  enum class Kind : std::uint8_t { pkcs1, pss, ecdsa } kind;
  std::size_t scalar_bytes;  // ECDSA: bytes of one of the two numbers; it belongs to one curve
};
using Kind = Algorithm::Kind;

constexpr std::array<Algorithm, 9> kAlgorithms = {{{"RS256", EVP_sha256, Kind::pkcs1, 0},
                                                   {"RS384", EVP_sha384, Kind::pkcs1, 0},
                                                   {"RS512", EVP_sha512, Kind::pkcs1, 0},
                                                   {"PS256", EVP_sha256, Kind::pss, 0},
                                                   {"PS384", EVP_sha384, Kind::pss, 0},
                                                   {"PS512", EVP_sha512, Kind::pss, 0},
                                                   {"ES256", EVP_sha256, Kind::ecdsa, 32},
                                                   {"ES384", EVP_sha384, Kind::ecdsa, 48},
                                                   {"ES512", EVP_sha512, Kind::ecdsa, 66}}};

const Algorithm* algorithm_of(std::string_view name) noexcept {
  const auto at = std::ranges::find(kAlgorithms, name, &Algorithm::name);
  return at == kAlgorithms.end() ? nullptr : &*at;
}

BnPtr to_bignum(std::string_view bytes) {
  return BnPtr(BN_bin2bn(octets(bytes), static_cast<int>(bytes.size()), nullptr));
}

Result<PkeyPtr> build_public_key(const char* type, OSSL_PARAM_BLD* builder) {
  const ParamsPtr params(OSSL_PARAM_BLD_to_param(builder));
  const PkeyCtxPtr context(EVP_PKEY_CTX_new_from_name(nullptr, type, nullptr));
  EVP_PKEY* raw = nullptr;
  const bool ok = params && context && EVP_PKEY_fromdata_init(context.get()) == 1 &&
                  EVP_PKEY_fromdata(context.get(), &raw, EVP_PKEY_PUBLIC_KEY, params.get()) == 1;
  PkeyPtr key(raw);
  ERR_clear_error();
  if (!ok) return Error{Code::invalid, std::string("not a public key of kind ") + type};
  return key;
}

// OpenSSL uses DER, whereas JWS concatenates R and S.
std::string der_of(std::string_view raw, std::size_t scalar_bytes) {
  const SignaturePtr signature(ECDSA_SIG_new());
  BnPtr r = to_bignum(raw.substr(0, scalar_bytes));
  BnPtr s = to_bignum(raw.substr(scalar_bytes));
  ensure_openssl(ECDSA_SIG_set0(signature.get(), r.release(), s.release()) == 1,
                 "build a signature");
  return to_der(i2d_ECDSA_SIG, signature.get());
}

std::string raw_of(const std::string& der, std::size_t scalar_bytes) {
  const unsigned char* in = octets(der);
  const SignaturePtr signature(d2i_ECDSA_SIG(nullptr, &in, static_cast<long>(der.size())));
  ensure_openssl(signature != nullptr, "read a signature");
  std::string raw(2 * scalar_bytes, '\0');
  auto* out = writable_octets(raw);
  BN_bn2binpad(ECDSA_SIG_get0_r(signature.get()), out, static_cast<int>(scalar_bytes));
  BN_bn2binpad(ECDSA_SIG_get0_s(signature.get()), out + scalar_bytes,
               static_cast<int>(scalar_bytes));
  return raw;
}

// RS256 is the first algorithm without a curve.
const Algorithm& algorithm_for(const EVP_PKEY* key) {
  return *std::ranges::find(kAlgorithms, coordinate_size(key), &Algorithm::scalar_bytes);
}

}  // namespace

std::string_view signing_algorithm(const PublicKey& key) {
  return algorithm_for(key.impl().key.get()).name;
}

std::string sign_message(const PrivateKey& private_key, std::string_view message) {
  EVP_PKEY* key = private_key.impl().key.get();
  const Algorithm& algorithm = algorithm_for(key);
  const MdCtxPtr context(EVP_MD_CTX_new());
  auto size = static_cast<std::size_t>(EVP_PKEY_get_size(key));
  std::string signature(size, '\0');
  ensure_openssl(
      EVP_DigestSignInit(context.get(), nullptr, algorithm.digest(), nullptr, key) == 1 &&
          EVP_DigestSign(context.get(), writable_octets(signature), &size, octets(message),
                         message.size()) == 1,
      "sign");
  signature.resize(size);
  return algorithm.kind == Kind::ecdsa ? raw_of(signature, algorithm.scalar_bytes) : signature;
}

std::map<std::string, std::string> json_web_key(const PublicKey& public_key) {
  const EVP_PKEY* key = public_key.impl().key.get();
  const std::string algorithm(signing_algorithm(public_key));
  if (coordinate_size(key) == 0) {
    return {{"kty", "RSA"},
            {"alg", algorithm},
            {"n", base64url_encode(key_parameter(key, OSSL_PKEY_PARAM_RSA_N))},
            {"e", base64url_encode(key_parameter(key, OSSL_PKEY_PARAM_RSA_E))}};
  }
  const auto [x, y] = public_key.point();
  const std::string curve = fmt::format("P-{}", EVP_PKEY_get_bits(key));
  return {{"kty", "EC"}, {"alg", algorithm}, {"crv", curve}, {"x", x}, {"y", y}};
}

struct VerificationKey::Impl {
  PkeyPtr key;
  std::size_t scalar_bytes = 0;  // of the curve; 0 for RSA
};

bool is_signing_algorithm(std::string_view name) noexcept { return algorithm_of(name) != nullptr; }

Result<VerificationKey> VerificationKey::rsa(std::string_view modulus, std::string_view exponent) {
  init_openssl();
  if (modulus.size() > kMaxBits / 8 + 1 || exponent.size() > 8) {
    return Error{Code::invalid, "the RSA key is too large"};
  }
  const BnPtr n = to_bignum(modulus);
  const BnPtr e = to_bignum(exponent);
  if (BN_num_bits(n.get()) < kMinBits || BN_is_odd(e.get()) == 0 || BN_is_one(e.get()) == 1) {
    return Error{Code::invalid, "the RSA key is too weak"};
  }
  const ParamBuildPtr builder(OSSL_PARAM_BLD_new());
  ensure_openssl(OSSL_PARAM_BLD_push_BN(builder.get(), OSSL_PKEY_PARAM_RSA_N, n.get()) == 1 &&
                     OSSL_PARAM_BLD_push_BN(builder.get(), OSSL_PKEY_PARAM_RSA_E, e.get()) == 1,
                 "build a key");
  SKIFF_TRY(PkeyPtr key, build_public_key("RSA", builder.get()));
  return VerificationKey(std::make_shared<const Impl>(Impl{std::move(key), 0}));
}

Result<VerificationKey> VerificationKey::ec(std::string_view curve, std::string_view x,
                                            std::string_view y) {
  init_openssl();
  const std::size_t scalar_bytes = curve == "P-256"   ? 32
                                   : curve == "P-384" ? 48
                                   : curve == "P-521" ? 66
                                                      : 0;
  if (scalar_bytes == 0 || x.size() > scalar_bytes || y.size() > scalar_bytes) {
    return Error{Code::invalid, "unsupported elliptic curve"};
  }
  std::string point(1, '\x04');  // uncompressed: both coordinates follow, padded
  for (const std::string_view half : {x, y}) {
    point.append(scalar_bytes - half.size(), '\0');
    point += half;
  }
  const std::string name(curve);
  const ParamBuildPtr builder(OSSL_PARAM_BLD_new());
  ensure_openssl(OSSL_PARAM_BLD_push_utf8_string(builder.get(), OSSL_PKEY_PARAM_GROUP_NAME,
                                                 name.c_str(), 0) == 1 &&
                     OSSL_PARAM_BLD_push_octet_string(builder.get(), OSSL_PKEY_PARAM_PUB_KEY,
                                                      point.data(), point.size()) == 1,
                 "build a key");
  SKIFF_TRY(PkeyPtr key, build_public_key("EC", builder.get()));
  return VerificationKey(std::make_shared<const Impl>(Impl{std::move(key), scalar_bytes}));
}

VerificationKey VerificationKey::of(const PublicKey& public_key) {
  EVP_PKEY* key = public_key.impl().key.get();
  ensure_openssl(EVP_PKEY_up_ref(key) == 1, "share a key");
  return VerificationKey(std::make_shared<const Impl>(Impl{PkeyPtr(key), coordinate_size(key)}));
}

bool VerificationKey::verifies(std::string_view name, std::string_view message,
                               std::string_view signature) const {
  const Algorithm* algorithm = algorithm_of(name);
  if (!algorithm || algorithm->scalar_bytes != impl_->scalar_bytes) return false;
  std::string der;
  if (algorithm->kind == Kind::ecdsa) {
    if (signature.size() != 2 * algorithm->scalar_bytes) return false;
    der = der_of(signature, algorithm->scalar_bytes);
    signature = der;
  }
  const MdCtxPtr context(EVP_MD_CTX_new());
  EVP_PKEY_CTX* key_context = nullptr;  // owned by `context`
  bool ok = EVP_DigestVerifyInit(context.get(), &key_context, algorithm->digest(), nullptr,
                                 impl_->key.get()) == 1;
  if (ok && algorithm->kind == Kind::pss) {
    ok = EVP_PKEY_CTX_set_rsa_padding(key_context, RSA_PKCS1_PSS_PADDING) == 1 &&
         EVP_PKEY_CTX_set_rsa_pss_saltlen(key_context, RSA_PSS_SALTLEN_AUTO) == 1;
  }
  ok = ok && EVP_DigestVerify(context.get(), octets(signature), signature.size(), octets(message),
                              message.size()) == 1;
  ERR_clear_error();
  return ok;
}

std::string sign_token(const PrivateKey& key, std::string_view claims_json) {
  // Neither value needs escaping: one is a constant, and the other is base64url.
  const PublicKey public_key = key.public_key();
  const std::string header = fmt::format(R"({{"alg":"{}","typ":"JWT","kid":"{}"}})",
                                         signing_algorithm(public_key), public_key.id());
  const std::string message = base64url_encode(header) + '.' + base64url_encode(claims_json);
  return message + '.' + base64url_encode(sign_message(key, message));
}

Result<VerifiedToken> verify_token(std::string_view token, std::span<const PublicKey> keys) {
  const Error malformed{Code::unauthorized, "the token is not a signed JSON Web Token"};
  const std::size_t first = token.find('.');
  const std::size_t last = token.rfind('.');
  if (token.size() > kMaxTokenBytes || first == std::string_view::npos || first == last ||
      token.find('.', first + 1) != last) {
    return malformed;
  }
  const auto header = base64url_decode(token.substr(0, first));
  const auto claims = base64url_decode(token.substr(first + 1, last - first - 1));
  const auto signature = base64url_decode(token.substr(last + 1));
  if (!header || !claims || !signature) return malformed;
  for (const PublicKey& key : keys) {
    if (VerificationKey::of(key).verifies(signing_algorithm(key), token.substr(0, last),
                                          *signature)) {
      return VerifiedToken{*header, *claims, key.id()};
    }
  }
  return Error{Code::unauthorized, "the token is not signed by a key this cluster trusts"};
}

}  // namespace skiff::pki
