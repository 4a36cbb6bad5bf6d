// Bootstrap token Secrets ("Authenticating with Bootstrap Tokens").
#pragma once

#include "controller.hpp"
#include "skiff/api/views/core.hpp"
#include "skiff/base/text.hpp"

namespace skiff::controllers {

inline Informer& bootstrap_token_informer(const Context& context) {
  client::ListOptions options;
  options.field_selector = "type=bootstrap.kubernetes.io/token";
  return context.informers->get(resources::kSecrets.in("kube-system"), options);
}

// Returns the decoded value of `key`, or "" if there is none.
inline std::string bootstrap_token_field(const api::Object& secret, std::string_view key) {
  const auto text =
      base64_decode(api::corev1::Secret(secret.root()).data().json()[key].as_string());
  return text ? *text : std::string();
}

}  // namespace skiff::controllers
