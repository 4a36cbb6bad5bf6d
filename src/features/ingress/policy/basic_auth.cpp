#include "policy/basic_auth.hpp"

#include "skiff/lib/base/scope_exit.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/pki/kdf.hpp"
#include "skiff/lib/pki/password.hpp"

namespace skiff::ingress {
namespace {

constexpr std::size_t kMaxWaitingForHash = 128;

DirectResponse basic_challenge(std::string_view realm) {
  std::string value = "Basic realm=\"";
  for (const char c : realm) value.append(c == '"' || c == '\\' ? "\\" : "").push_back(c);
  return {401, "A user name and password are required.", {{"WWW-Authenticate", value + "\""}}};
}

}  // namespace

BasicAuthenticator::BasicAuthenticator(Env env, std::string_view htpasswd)
    : mac_key_(env.random->uuid()), hashing_(env.executor) {
  for (std::string_view line : split_nonempty(htpasswd, "\n")) {
    const std::string_view name = next_token(line, ':');
    users_.emplace(name, User{std::string(line), ""});
  }
}

Task<Verdict> BasicAuthenticator::check(std::string authorization, std::string realm,
                                        SharedThread* hashing, std::string ns) {
  if (users_.empty()) co_return DirectResponse::missing_secret();
  std::string_view encoded = authorization;
  if (!iequals(next_token(encoded, ' '), "Basic")) co_return basic_challenge(realm);
  const auto decoded = base64_decode(trim(encoded));
  if (!decoded) co_return basic_challenge(realm);
  std::string_view password = *decoded;
  const auto user = users_.find(next_token(password, ':'));
  if (user == users_.end()) co_return basic_challenge(realm);
  std::string mac = pki::hmac(mac_key_, password);
  if (mac == user->second.verified) co_return std::nullopt;
  if (waiting_ >= kMaxWaitingForHash) {
    co_return DirectResponse{503, "Too many passwords are waiting to be verified."};
  }
  const bool matches =
      co_await verify(&user->second, std::string(password), std::move(mac), hashing, std::move(ns));
  if (matches) co_return std::nullopt;
  co_return basic_challenge(realm);
}

Task<bool> BasicAuthenticator::verify(User* user, std::string password, std::string mac,
                                      SharedThread* hashing, std::string ns) {
  ++waiting_;
  const ScopeExit leave([this] { --waiting_; });
  if (mac == user->verified) co_return true;
  const auto lock = co_await hashing_.lock();
  if (mac == user->verified) co_return true;  // by a concurrent request
  bool matches = false;
  co_await hashing->run(std::move(ns),
                        [&] { matches = pki::verify_password(password, user->hash); });
  if (matches) user->verified = mac;
  co_return matches;
}

}  // namespace skiff::ingress
