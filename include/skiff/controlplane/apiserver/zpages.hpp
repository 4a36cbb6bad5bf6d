// The diagnostic pages /flagz (KEP-4828) and /statusz (KEP-4827) of the API server and the kubelet.
//
// They are plain text for people, or JSON or YAML if the client names the kind, as in
// "Accept: application/json;g=config.k8s.io;v=v1beta1;as=Flagz".
#pragma once

#include <functional>
#include <map>
#include <string>
#include <vector>

#include "skiff/lib/base/clock.hpp"
#include "skiff/lib/http/server.hpp"

namespace skiff::apiserver {

// Serves both pages to every caller, so put it behind authorization.
class ZPages final : public http::Handler {
 public:
  struct Component {
    std::string name;
    WallTime started;
    std::vector<std::string> paths;  // its other diagnostic endpoints
    // Returns the flags' values by name, without secrets.
    std::function<std::map<std::string, std::string>()> flags;
  };

  // `clock` outlives this.
  ZPages(const Clock* clock, Component component)
      : clock_(clock), component_(std::move(component)) {}

  Task<void> handle(http::Request request, http::Exchange& exchange) override;

 private:
  Result<http::Response> respond(const http::Request& request) const;

  const Clock* clock_;
  Component component_;
};

}  // namespace skiff::apiserver
