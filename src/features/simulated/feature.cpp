// The feature of simulated nodes, in a server and in `skiff sim`.
#include "skiff/features/simulated/feature.hpp"

#include "commands.hpp"
#include "formats.hpp"
#include "skiff/api/controller/controller.hpp"
#include "skiff/api/editors/core.hpp"
#include "skiff/controlplane/registry/extensions.hpp"
#include "skiff/features/simulated/nodes.hpp"
#include "skiff/program/cmdutil/flags.hpp"

namespace skiff::simulated {
namespace {

constexpr const char* kAccount = "simulated-node-controller";

enum class NodeKind : std::uint8_t { real, simulated };

// Keeps the simulated and the real nodes of one cluster from taking each other's pods.
//
// Each node gets the label skiff.io/simulated, "true" or "false", and the nodes of one kind get it
// as a NoSchedule taint too, so that ordinary pods go to the other kind. A cluster with only one
// kind of node has no taint.
// `preferred` is the kind that gets ordinary pods.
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

class SimulatedFeature final : public Feature {
 public:
  Maturity maturity() const override { return Maturity::experimental; }

  std::vector<Command> commands() const override {
    return {{"sim", sim_main, Command::Section::development, "simulate a cluster in virtual time"}};
  }

  NodePredicate virtual_nodes() const override { return is_simulated; }

  void add_flags(cmdutil::Flags& flags, Role role) override {
    if (role != Role::server) return;
    flags.group("Simulation");
    flags.add("sim-nodes", &nodes_, "N",
              "number of simulated nodes to add to the cluster (default {})",
              cmdutil::Between<std::int64_t>{0, 1'000'000});
    flags.add("sim-pods", &rules_file_, "FILE",
              "file with rules for how pods on simulated nodes start, exit and fail");
  }

  // Also runs without nodes, to delete those of an earlier start.
  Result<void> add_controllers(const daemon::NodeOptions&, Controllers& out) const override {
    SKIFF_TRY(const Options options, load_options());
    out.push_back({"simulated-nodes", kAccount, [options](controllers::Context c) {
                     return controllers::make_controller<Nodes>(c.env, *c.client, *c.informers,
                                                                options);
                   }});
    const NodeKind preferred = nodes_ > 0 ? NodeKind::simulated : NodeKind::real;
    out.push_back({"simulated-node-separation", kAccount, [preferred](controllers::Context c) {
                     return std::make_unique<NodeSeparation>(c, preferred);
                   }});
    return {};
  }

  void extend_registry(registry::Extensions& registry) const override {
    registry.allow_controller(
        kAccount, {
                      {{"create", "delete", "get", "list", "update", "watch"}, {""}, {"nodes"}},
                      {{"patch"}, {""}, {"nodes/status", "pods/status"}},
                      {{"delete", "get", "list", "watch"}, {""}, {"pods"}},
                  });
  }

 private:
  Result<Options> load_options() const {
    if (rules_file_.empty()) return Options{nodes_, {}};
    SKIFF_TRY(const auto document,
              annotate(api::read_config_file(rules_file_, rules_format()), "--sim-pods"));
    SKIFF_TRY(auto rules, annotate(parse_rules(document), "--sim-pods " + rules_file_));
    return Options{nodes_, std::move(rules)};
  }

  std::int64_t nodes_ = 0;
  std::string rules_file_;
};

}  // namespace

std::unique_ptr<Feature> make_feature() { return std::make_unique<SimulatedFeature>(); }

}  // namespace skiff::simulated
