#include "separation.hpp"

#include "skiff/api/editors/core.hpp"
#include "skiff/features/simulated/nodes.hpp"

namespace skiff::simulated {
namespace {

class NodeSeparation final : public controllers::LoopController {
 public:
  using NodePtr = api::Ptr<api::corev1::Node>;

  NodeSeparation(controllers::Context context, NodeKind preferred)
      : LoopController(context, "simulated-node-separation"), preferred_(preferred) {
    on_change(nodes_, [this](const NodePtr& previous, const NodePtr& current) {
      const bool was_mixed = is_mixed();
      if (const auto kind = kind_of(previous)) --counts_[*kind];
      if (const auto kind = kind_of(current)) ++counts_[*kind];
      if (was_mixed != is_mixed()) {
        enqueue(nodes_.all());
      } else if (current && (is_mixed() || current->labels().contains(kSimulatedNode))) {
        enqueue(current->key());
      }
    });
  }

  Task<Result<client::Outcome>> reconcile(api::NamespacedName key) override {
    client::Outcome outcome;
    const NodePtr node = nodes_.get(key);
    const std::optional<NodeKind> kind = kind_of(node);
    if (!kind) co_return outcome;
    api::Document<api::corev1::Node> next = separated(*node, *kind);
    if (next.json() == node->json()) co_return outcome;
    SKIFF_CO_CHECK(co_await nodes_.update(std::move(next), &outcome));
    co_return outcome;
  }

 private:
  // A Node that has neither the annotation nor a kubelet runs no pods of either kind.
  static std::optional<NodeKind> kind_of(const NodePtr& node) {
    if (!node) return std::nullopt;
    const bool is_silent = node->annotations()[kSimulatedNode] == "silent";
    if (is_silent || is_simulated(node->json())) return NodeKind::simulated;
    if (node->status().node_info().kubelet_version().empty()) return std::nullopt;
    return NodeKind::real;
  }

  bool is_mixed() { return counts_[NodeKind::real] > 0 && counts_[NodeKind::simulated] > 0; }

  api::Document<api::corev1::Node> separated(api::corev1::Node node, NodeKind kind) {
    const std::string value = kind == NodeKind::simulated ? "true" : "false";
    api::Document<api::corev1::Node> next(node);
    if (is_mixed()) next.edit().metadata().labels().set(kSimulatedNode, value);
    const bool wanted = is_mixed() && kind != preferred_;
    bool present = false;
    const auto is_obsolete = [&](api::corev1::Taint taint) {
      if (taint.key() != kSimulatedNode) return false;
      const bool keep = wanted && taint.value() == value;
      present = present || keep;
      return !keep;
    };
    if (!node.spec().taints().empty()) next.edit().spec().taints().erase_if(is_obsolete);
    if (wanted && !present) {
      const auto taint = next.edit().spec().taints().add().set_key(kSimulatedNode);
      taint.set_value(value).set_effect(api::corev1::TaintEffect::kNoSchedule);
    }
    return next;
  }

  client::CachedResource<api::corev1::Node> nodes_ = resource<api::corev1::Node>();
  NodeKind preferred_;
  std::map<NodeKind, std::int64_t> counts_;
};

}  // namespace

std::unique_ptr<controllers::Controller> make_node_separation(controllers::Context context,
                                                              NodeKind preferred) {
  return std::make_unique<NodeSeparation>(context, preferred);
}

}  // namespace skiff::simulated
