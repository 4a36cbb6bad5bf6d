#include "sessions.hpp"

#include "skiff/lib/pki/keys.hpp"

namespace skiff::dashboard {

std::string Sessions::random_secret() {
  constexpr std::size_t kBytes = 32;
  return pki::random_token(*env_.random, kBytes);
}

std::string Sessions::new_key(bool owner_only) {
  const TimePoint now = env_.clock->now();
  std::erase_if(keys_, [&](const Key& key) { return key.expiry <= now; });
  keys_.push_back({random_secret(), now + link_ttl_, owner_only});
  return keys_.back().text;
}

Result<std::string> Sessions::begin(std::string_view key, bool from_owner) {
  const TimePoint now = env_.clock->now();
  const auto found = std::ranges::find_if(keys_, [&](const Key& known) {
    return known.expiry > now && pki::constant_time_equal(known.text, key);
  });
  if (found == keys_.end()) {
    return Error{Code::unauthorized,
                 "this link was already used or has expired; run skiff open for a new one"};
  }
  if (found->owner_only && !from_owner) {
    return Error{Code::unauthorized,
                 "failed to verify the browser's user; use the link that skiff open printed"};
  }
  keys_.erase(found);
  tokens_.push_back(random_secret());
  return tokens_.back();
}

bool Sessions::is_valid(std::string_view token) const noexcept {
  bool known = false;
  for (const std::string& issued : tokens_) known |= pki::constant_time_equal(issued, token);
  return known;
}

}  // namespace skiff::dashboard
