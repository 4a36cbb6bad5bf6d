#include "skiff/program/cmdutil/node_checks.hpp"

#include "skiff/api/helpers/conditions.hpp"

namespace skiff::cmdutil {

Result<void> check_ready_condition(api::corev1::Node node) {
  const auto ready = api::find_condition(node.status(), "Ready");
  if (!ready.is_set()) return unavailable("it is waiting for its pod network");
  if (ready.status() != "True") return unavailable(ready.message());
  return {};
}

Task<Result<void>> check_kubelet_answers(client::HttpClient* admin, std::string node) {
  const std::string path = client::path_of(client::resources::kNodes.at("", node));
  const auto response = co_await admin->request({.url = path + "/proxy/healthz", .timeout = 5s});
  if (response && response->status == 200) co_return Result<void>();
  co_return unavailable("its kubelet does not answer");
}

}  // namespace skiff::cmdutil
