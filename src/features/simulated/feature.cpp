// The feature of simulated nodes, in a server and in `skiff sim`.
#include "skiff/features/simulated/feature.hpp"

#include "commands.hpp"
#include "separation.hpp"
#include "skiff/api/controller/controller.hpp"
#include "skiff/controlplane/registry/extensions.hpp"
#include "skiff/features/simulated/nodes.hpp"
#include "skiff/program/cmdutil/flags.hpp"
#include "skiff/program/cmdutil/yaml_file.hpp"

namespace skiff::simulated {
namespace {

constexpr const char* kAccount = "simulated-node-controller";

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
                     return make_node_separation(c, preferred);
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
    SKIFF_TRY(const auto document, annotate(cmdutil::read_yaml_file(rules_file_), "--sim-pods"));
    auto rules = parse_rules(document);
    if (!rules) return annotate(rules.error(), "--sim-pods " + rules_file_);
    return Options{nodes_, std::move(*rules)};
  }

  std::int64_t nodes_ = 0;
  std::string rules_file_;
};

}  // namespace

std::unique_ptr<Feature> make_feature() { return std::make_unique<SimulatedFeature>(); }

}  // namespace skiff::simulated
