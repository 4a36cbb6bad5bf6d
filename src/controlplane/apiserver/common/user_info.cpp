#include "common/user_info.hpp"

#include "skiff/api/editors/authentication.hpp"
#include "skiff/api/helpers/views.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::apiserver {

api::Value user_info(const registry::User& user) {
  api::Value out;
  const auto info = api::edit<api::authenticationv1::UserInfo>(out).set_username(user.name);
  if (!user.uid.empty()) info.set_uid(user.uid);
  if (!user.groups.empty()) info.set_groups(user.groups);
  for (const auto& [key, values] : user.extra) info.extra().set(key, values);
  return out;
}

registry::User user_of(api::authenticationv1::UserInfo info) {
  registry::User user{info.username(), info.uid(), api::to_vector(info.groups()), {}};
  for (const api::Member& m : info.extra().members()) {
    user.extra.emplace_back(m.name, api::to_vector(api::ListView<std::string>(m.value)));
  }
  return user;
}

void read_extra(const http::Headers& headers, std::span<const std::string> prefixes,
                registry::User& user) {
  std::map<std::string, std::vector<std::string>> extra;
  for (const std::string& prefix : prefixes) {
    for (const http::Headers::Field& field : headers) {
      const std::string_view name = field.name;
      if (!iequals(name.substr(0, prefix.size()), prefix)) continue;
      const std::string key = lower(name.substr(prefix.size()));
      const auto decoded = http::percent_decode(key);
      extra[decoded ? *decoded : key].push_back(field.value);
    }
  }
  user.extra.assign(extra.begin(), extra.end());
}

registry::UserPtr authenticated(registry::User user) {
  if (user.name != "system:anonymous" && !contains(user.groups, "system:authenticated") &&
      !contains(user.groups, "system:unauthenticated")) {
    user.groups.emplace_back("system:authenticated");
  }
  return std::make_shared<const registry::User>(std::move(user));
}

}  // namespace skiff::apiserver
