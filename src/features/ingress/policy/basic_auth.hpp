// HTTP Basic authentication (RFC 7617) against the users of one Ingress.
#pragma once

#include <map>
#include <string>

#include "policy/verdict.hpp"
#include "routing/shared_thread.hpp"
#include "skiff/lib/base/env.hpp"
#include "skiff/lib/base/mutex.hpp"

namespace skiff::ingress {

// Hashes run on another thread, one at a time for each Ingress, so that guessing passwords on one
// delays neither the loop nor the others much. A user's correct password is hashed only once.
class BasicAuthenticator {
 public:
  BasicAuthenticator(Env env, std::string_view htpasswd);

  // `authorization` is the request's header of that name, and `ns` the namespace of the Ingress.
  Task<Verdict> check(std::string authorization, std::string realm, SharedThread* hashing,
                      std::string ns);

 private:
  struct User {
    std::string hash;
    std::string verified;  // HMAC of the password that last matched
  };

  Task<bool> verify(User* user, std::string password, std::string mac, SharedThread* hashing,
                    std::string ns);

  std::string mac_key_;
  std::map<std::string, User, std::less<>> users_;
  std::size_t waiting_ = 0;
  Mutex hashing_;
};

}  // namespace skiff::ingress
