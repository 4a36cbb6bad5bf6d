#include "admission/webhook_credentials.hpp"

#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::apiserver {
namespace {

std::optional<std::string> user_by_suffix(const client::KubeconfigUsers& users,
                                          std::string_view target) {
  if (users.contains(target)) return std::string(target);
  for (auto dot = target.find('.'); dot != target.npos; dot = target.find('.', dot + 1)) {
    std::string pattern = fmt::format("*{}", target.substr(dot));
    if (users.contains(pattern)) return pattern;
  }
  return std::nullopt;
}

}  // namespace

std::optional<std::string> webhook_user(const client::KubeconfigUsers& users,
                                        std::string authority) {
  constexpr std::string_view kHttpsPort = ":443";
  if (authority.ends_with(']') || authority.find(':') == authority.npos) authority += kHttpsPort;
  if (auto user = user_by_suffix(users, authority)) return user;
  if (authority.ends_with(kHttpsPort)) {
    authority.resize(authority.size() - kHttpsPort.size());
    if (auto user = user_by_suffix(users, trim(authority, "[]"))) return user;
  }
  if (users.contains("*")) return "*";
  if (std::string user = users.current(); !user.empty() && users.contains(user)) return user;
  return std::nullopt;
}

Task<Result<client::Credentials>> WebhookCredentials::for_webhook(std::string authority) {
  constexpr Duration kReloadInterval = 1min;
  const auto name = users_ ? webhook_user(*users_, std::move(authority)) : std::nullopt;
  if (!name) co_return client::Credentials();
  const auto known = by_user_.find(*name);
  if (known != by_user_.end()) {
    if (env_.clock->now() < known->second.expires) co_return known->second.credentials;
    known->second.expires = env_.clock->now() + kReloadInterval;  // for concurrent calls
  }
  const auto read_files = [users = users_, user = *name] { return users->credentials(user); };
  const Result<client::Credentials> read = co_await env_.blocking->run(read_files);
  if (read) {
    by_user_[*name] = {*read, env_.clock->now() + kReloadInterval};
    co_return read;
  }
  if (!by_user_.contains(*name)) co_return annotate(read.error(), "failed to read the credentials");
  // A certificate and its key are not replaced at the same instant.
  log::warn("apiserver", "failed to reload a webhook's credentials; the previous ones still apply",
            {{"user", *name}, {"error", read.error()}});
  co_return by_user_.at(*name).credentials;
}

}  // namespace skiff::apiserver
