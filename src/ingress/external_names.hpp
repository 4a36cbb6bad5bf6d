// Keeps the addresses of host names outside the cluster up to date. The proxy cannot look them up
// in its sandbox, and so only ever connects to addresses that were checked here. Loop thread only.
#pragma once

#include <functional>
#include <map>
#include <set>
#include <string>
#include <vector>

#include "skiff/base/env.hpp"

namespace skiff::ingress {

class ExternalNames {
 public:
  // `changed` is called with a name whose addresses have changed.
  ExternalNames(Env env, std::function<void(const std::string& name)> changed)
      : env_(env), changed_(std::move(changed)), added_(env.executor) {}

  // The known addresses of `name` that are http::is_allowed_destination(). The first call starts to
  // follow the name, unless too many are followed already.
  std::vector<std::string> addresses(const std::string& name);
  // Stops following the names for which `unused` is true.
  void forget_if(const std::function<bool(const std::string& name)>& unused);

  // Looks up one name at a time, so that it occupies one blocking thread at most. Runs until
  // cancelled.
  Task<void> run();

 private:
  struct Entry {
    std::vector<std::string> addresses;
    TimePoint due{};      // of the next lookup
    std::string problem;  // already logged
  };

  void record(const std::string& name, Result<std::vector<std::string>> found);

  Env env_;
  std::function<void(const std::string&)> changed_;
  Signal added_;
  std::map<std::string, Entry> entries_;
};

}  // namespace skiff::ingress
