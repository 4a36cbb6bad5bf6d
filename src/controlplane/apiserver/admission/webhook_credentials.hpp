// The credentials for admission webhooks ("Authenticate API servers" in "Dynamic Admission
// Control"). Used on the event loop only.
#pragma once

#include <map>
#include <memory>
#include <optional>

#include "skiff/api/client/kubeconfig_users.hpp"
#include "skiff/lib/base/env.hpp"

namespace skiff::apiserver {

// Returns the user for a webhook at HOST or HOST:PORT. In order of precedence: the exact name; "*."
// and ever shorter suffixes; the same without the port, if that is 443; "*"; the current context's.
std::optional<std::string> webhook_user(const client::KubeconfigUsers& users,
                                        std::string authority);

class WebhookCredentials {
 public:
  // `users` may be null.
  WebhookCredentials(Env env, std::shared_ptr<const client::KubeconfigUsers> users)
      : env_(env), users_(std::move(users)) {}

  // Empty if no user matches. Files of tokens and certificates are read again after a minute.
  Task<Result<client::Credentials>> for_webhook(std::string authority);

 private:
  struct Entry {
    client::Credentials credentials;
    TimePoint expires;
  };

  Env env_;
  std::shared_ptr<const client::KubeconfigUsers> users_;
  std::map<std::string, Entry> by_user_;
};

}  // namespace skiff::apiserver
