#include "skiff/api/controller/node_annotator.hpp"

#include "skiff/api/editors/core.hpp"
#include "skiff/api/helpers/merge_patch.hpp"
#include "skiff/lib/base/backoff.hpp"
#include "skiff/lib/base/log.hpp"

namespace skiff::controllers {

OwnNodeAnnotator::OwnNodeAnnotator(Context context, std::string node_name)
    : env_(context.env),
      client_(*context.client),
      nodes_(*context.informers),
      key_{"", std::move(node_name)},
      changed_(env_.executor) {
  nodes_.add_handler([this](const auto&, const auto& node) {
    if (!node || node->name() != key_.name) return;
    stale_ = true;
    changed_.notify_all();
  });
}

void OwnNodeAnnotator::set(const std::string& key, std::string value) {
  wanted_[key] = std::move(value);
  stale_ = true;
  changed_.notify_all();
}

Task<void> OwnNodeAnnotator::run() {
  for (Backoff backoff(1s, 30s);;) {
    while (!std::exchange(stale_, false)) co_await changed_.wait();
    const auto node = nodes_.get(key_);
    api::Document<api::corev1::Node> patch;
    bool differs = false;
    for (const auto& [key, value] : wanted_) {
      differs = differs || node->annotations()[key] != value;
      api::patch_annotation(patch.edit().metadata(), key, value);
    }
    if (!node || !differs) continue;
    const auto patched = co_await client_.patch(key_, api::PatchType::merge, std::move(patch));
    if (patched) {
      backoff.reset();
      continue;
    }
    log::debug("agent", "failed to annotate the Node", {{"error", patched.error()}});
    stale_ = true;
    co_await env_.clock->sleep_for(backoff.next());
  }
}

}  // namespace skiff::controllers
