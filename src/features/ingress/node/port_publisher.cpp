#include "node/port_publisher.hpp"

#include "skiff/api/editors/core.hpp"
#include "skiff/api/helpers/merge_patch.hpp"
#include "skiff/base/backoff.hpp"
#include "skiff/base/log.hpp"

namespace skiff::ingress {

PortPublisher::PortPublisher(Env env, client::Client& client, client::InformerFactory& informers,
                             std::string node_name)
    : env_(env),
      client_(client),
      nodes_(informers),
      node_name_(std::move(node_name)),
      changed_(env.executor) {
  nodes_.add_handler([this](const auto&, const auto& node) {
    if (!node || node->name() != node_name_) return;
    stale_ = true;
    changed_.notify_all();
  });
}

void PortPublisher::set(const std::vector<NodePort>& ports) {
  wanted_ = format_node_ports(ports);
  stale_ = true;
  changed_.notify_all();
}

Task<void> PortPublisher::run() {
  for (Backoff backoff(1s, 30s);;) {
    while (!std::exchange(stale_, false)) co_await changed_.wait();
    const auto node = nodes_.get("", node_name_);
    if (!node || node->annotations()[kPortsAnnotation] == wanted_) continue;
    api::Document<api::corev1::Node> patch;
    api::patch_annotation(patch.edit().metadata(), kPortsAnnotation, wanted_);
    auto patching = client_.patch(client::resources::kNodes.at("", node_name_),
                                  api::PatchType::merge, std::move(patch).release());
    const auto patched = co_await std::move(patching);
    if (patched) {
      backoff.reset();
      continue;
    }
    log::debug("ingress", "failed to annotate the Node", {{"error", patched.error()}});
    stale_ = true;
    co_await env_.clock->sleep_for(backoff.next());
  }
}

}  // namespace skiff::ingress
