// The users of one kubeconfig file, for a client that chooses among them by name and takes the
// server from elsewhere. Immutable, so thread-safe. All functions that return a Result block.
#pragma once

#include <string>
#include <string_view>

#include "skiff/api/value.hpp"
#include "skiff/lib/http/tls.hpp"

namespace skiff::client {

struct Credentials {
  http::TlsIdentity identity;  // may be empty
  std::string authorization;   // the value of that header; "" for none
};

class KubeconfigUsers {
 public:
  // Fails unless the credentials of every user can be read.
  static Result<KubeconfigUsers> load(const std::string& path);

  bool contains(std::string_view name) const;
  // The user that the current context names, who need not exist.
  std::string current() const;
  // Reads the user's files again. A certificate, a token and a password are supported.
  Result<Credentials> credentials(const std::string& name) const;

 private:
  std::string path_;
  api::Value config_;
};

}  // namespace skiff::client
