// The feature of the built-in kubectl.
#include "skiff/features/kubectl/feature.hpp"

#include "verbs.hpp"

namespace skiff::kubectl {
namespace {

class KubectlFeature final : public Feature {
 public:
  Maturity maturity() const override { return Maturity::stable; }

  std::vector<Command> commands() const override {
    return {{"kubectl", kubectl_main, Command::Section::management,
             "run the built-in kubectl (also when invoked as kubectl)"},
            {.name = "kubectl",
             .run = kubectl_main,
             .invocation = Command::Invocation::executable_name}};
  }
};

}  // namespace

std::unique_ptr<Feature> make_feature() { return std::make_unique<KubectlFeature>(); }

}  // namespace skiff::kubectl
