// Names the client of a request in crash reports, so that a crash loop can refuse it.
#pragma once

#include "skiff/controlplane/registry/registry.hpp"
#include "skiff/lib/base/activity.hpp"

namespace skiff::apiserver {

// An administrator has to be able to delete the cause, so only one kind of their requests is named.
class RequestActivity {
 public:
  // `target` is the resource or else the path. Both strings must outlive this.
  RequestActivity(const registry::UserPtr& user, std::string_view verb, std::string_view target);

  // Fails with unavailable while a crash loop has paused this client.
  Result<void> check() const;

 private:
  RequestActivity(registry::UserPtr user, const Activity::View& view);

  registry::UserPtr user_;
  Activity activity_;
};

}  // namespace skiff::apiserver
