// A drop-in replacement for the binaries that controller-runtime's envtest starts. `etcd` and
// `kube-apiserver` are links to skiff, which dispatches on its name.
//
// Source: controller-runtime, pkg/internal/testing/controlplane.
#include "skiff/features/envtest/feature.hpp"

#include "assets.hpp"
#include "etcd.hpp"
#include "kube_apiserver.hpp"

namespace skiff::envtest {
namespace {

class EnvtestFeature final : public Feature {
 public:
  Maturity maturity() const override { return Maturity::stable; }

  std::vector<Command> commands() const override {
    return {{"envtest", envtest_main, Command::Section::development,
             "replace etcd and kube-apiserver in controller-runtime tests"},
            {.name = "etcd", .run = etcd_main, .invocation = Command::Invocation::executable_name},
            {.name = kApiServerProgram,
             .run = kube_apiserver_main,
             .invocation = Command::Invocation::executable_name}};
  }
};

}  // namespace

std::unique_ptr<Feature> make_feature() { return std::make_unique<EnvtestFeature>(); }

}  // namespace skiff::envtest
