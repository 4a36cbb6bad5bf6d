#include "skiff/program/daemon/zpages.hpp"

#include "skiff/controlplane/apiserver/zpages.hpp"
#include "skiff/program/daemon/flag_list.hpp"
#include "skiff/program/daemon/process_metrics.hpp"

namespace skiff::daemon {

std::shared_ptr<http::Handler> apiserver_zpages(const Clock* clock, const ServerOptions* options) {
  apiserver::ZPages::Component component{
      .name = "kube-apiserver",
      .started = process_start_time(),
      .paths = {"/flagz", "/healthz", "/livez", "/metrics", "/readyz", "/version"},
      .flags = [options] { return public_flag_values(*options, false); }};
  return std::make_shared<apiserver::ZPages>(clock, std::move(component));
}

std::shared_ptr<http::Handler> kubelet_zpages(const Clock* clock, const ServerOptions* options) {
  apiserver::ZPages::Component component{
      .name = "kubelet",
      .started = process_start_time(),
      .paths = {"/configz", "/flagz", "/healthz", "/metrics"},
      .flags = [options] { return public_flag_values(*options, true); }};
  return std::make_shared<apiserver::ZPages>(clock, std::move(component));
}

}  // namespace skiff::daemon
