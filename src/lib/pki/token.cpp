// Signed JSON Web Tokens (RFC 7515).
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/pki/signature.hpp"

namespace skiff::pki {
namespace {

constexpr std::size_t kMaxTokenBytes = 64 * 1024;

}  // namespace

std::string sign_token(const PrivateKey& key, std::string_view claims_json) {
  // Neither value needs escaping: one is a constant, and the other is base64url.
  const PublicKey public_key = key.public_key();
  std::string header = R"({"alg":")";
  header += signing_algorithm(public_key);
  header += R"(","typ":"JWT","kid":")";
  header += public_key.id();
  header += R"("})";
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
