// Dashboard sessions: single-use login keys and the tokens they are exchanged for.
#pragma once

#include <string>
#include <vector>

#include "skiff/lib/base/env.hpp"

namespace skiff::dashboard {

class Sessions {
 public:
  Sessions(Env env, Duration link_ttl) : env_(env), link_ttl_(link_ttl) {}

  // A new key: 256 random bits as 64 hexadecimal digits, as tokens are.
  std::string new_key(bool owner_only = false);
  // Consumes `key` and returns a new session token. Fails with unauthorized if it is unknown, used
  // or expired. Only a request `from_owner` can consume an `owner_only` key.
  Result<std::string> begin(std::string_view key, bool from_owner = false);
  bool is_valid(std::string_view token) const noexcept;

 private:
  struct Key {
    std::string text;
    TimePoint expiry;
    bool owner_only = false;
  };
  std::string random_secret();

  Env env_;
  Duration link_ttl_;
  std::vector<Key> keys_;
  std::vector<std::string> tokens_;
};

}  // namespace skiff::dashboard
