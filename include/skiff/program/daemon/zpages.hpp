// The diagnostic pages /flagz (KEP-4828) and /statusz (KEP-4827) of the API server and the kubelet.
//
// They are plain text for people, or JSON or YAML if the client names the kind, as in
// "Accept: application/json;g=config.k8s.io;v=v1beta1;as=Flagz".
#pragma once

#include <functional>
#include <vector>

#include "skiff/lib/base/clock.hpp"
#include "skiff/lib/http/server.hpp"
#include "skiff/program/cmdutil/flags.hpp"

namespace skiff::daemon {

// Serves both pages to every caller, so put it behind authorization.
class ZPages final : public http::Handler {
 public:
  enum class Component : std::uint8_t { apiserver, kubelet };
  // Returns the values of the flags. Those that may contain a credential are redacted here.
  using FlagValues = std::function<std::vector<cmdutil::Flags::Setting>()>;

  // `clock` outlives this.
  ZPages(const Clock* clock, Component component, FlagValues flags)
      : clock_(clock), component_(component), flags_(std::move(flags)) {}

  Task<void> handle(http::Request request, http::Exchange& exchange) override;

 private:
  http::Response respond(const http::Request& request) const;

  const Clock* clock_;
  Component component_;
  FlagValues flags_;
};

}  // namespace skiff::daemon
