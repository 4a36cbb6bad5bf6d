// Image credential provider plugins: external programs that return private registry credentials for
// an image (KEP-2133, KEP-4412; credentialprovider.kubelet.k8s.io/v1).
#pragma once

#include <map>
#include <string>
#include <vector>

#include "common/api_types.hpp"
#include "common/object_cache.hpp"
#include "common/pod.hpp"
#include "skiff/lib/base/isolated_calls.hpp"
#include "skiff/node/kubelet/kubelet.hpp"

namespace skiff::kubelet {

class CredentialProviders {
 public:
  // `client` outlives this.
  CredentialProviders(Env env, client::Client& client, std::vector<CredentialProvider> providers)
      : env_(env), client_(client), providers_(std::move(providers)), plugins_(env) {}

  // Returns the credentials from the plugins that match `image`, a full name without tag. A failing
  // plugin is only logged, because the image may be public.
  Task<runtime::Keyring> credentials(PodPtr pod, std::string image);

 private:
  struct CacheEntry {
    runtime::Keyring keys;
    TimePoint until{};
  };
  // The ServiceAccount on whose behalf a plugin is called.
  struct Account {
    std::string token;
    Value annotations;
    std::string key;    // cache key, so that responses are not shared across ServiceAccounts
    std::string owner;  // as in runtime::RegistryAuth
  };
  // Returns nullopt if the plugin should not be called for this pod.
  Task<Result<std::optional<Account>>> account_for(const CredentialProvider* provider, PodPtr pod);
  Task<Result<runtime::Keyring>> credentials_from(const CredentialProvider* provider, PodPtr pod,
                                                  std::string image);
  const CacheEntry* find_cached(const CredentialProvider& provider, const std::string& image,
                                const std::string& account);

  Env env_;
  client::Client& client_;
  std::vector<CredentialProvider> providers_;
  IsolatedCalls plugins_;  // equivalent requests share a call
  std::map<std::string, CacheEntry> cache_;
};

}  // namespace skiff::kubelet
