// Bootstrap token Secrets ("Authenticating with Bootstrap Tokens").
#pragma once

#include "controller.hpp"
#include "objects.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::controllers {

inline CachedResource<corev1::Secret> bootstrap_tokens(const Context& context) {
  client::ListOptions options;
  options.field_selector = "type=bootstrap.kubernetes.io/token";
  return {*context.client, context.informers->get(resources::kSecrets.in("kube-system"), options)};
}

// Returns the decoded value of `key`, or "" if there is none.
inline std::string bootstrap_token_field(corev1::Secret secret, std::string_view key) {
  const auto text = base64_decode(secret.data()[key]);
  return text ? *text : std::string();
}

}  // namespace skiff::controllers
