// The feature of the built-in kubectl.
#include "skiff/features/kubectl/feature.hpp"

#include <cstdlib>

#include "skiff/features/kubectl/kubectl.hpp"
#include "skiff/features/kubectl/session.hpp"
#include "skiff/program/cmdutil/local_user.hpp"

namespace skiff::kubectl {
namespace {

int run_with_local_clusters(EntryPoint main, std::vector<std::string> args) {
  if (cmdutil::getenv_or_empty("HOME").empty()) ::setenv("HOME", cmdutil::user_home().c_str(), 1);
  return main(std::move(args), cmdutil::resolve_cluster);
}

int kubectl_subcommand(std::vector<std::string> args) {
  return run_as_subcommand(kubectl_main, std::move(args));
}

int kubectl_executable(std::vector<std::string> args) {
  return run_with_local_clusters(kubectl_main, std::move(args));
}

class KubectlFeature final : public Feature {
 public:
  std::vector<Command> commands() const override {
    return {{"kubectl", kubectl_subcommand, Command::Section::management,
             "run the built-in kubectl (also when invoked as kubectl)"},
            {.name = "kubectl",
             .run = kubectl_executable,
             .invocation = Command::Invocation::executable_name}};
  }
};

}  // namespace

int run_as_subcommand(EntryPoint main, std::vector<std::string> args) {
  cmdutil::set_default_kubeconfig();
  return run_with_local_clusters(main, std::move(args));
}

std::unique_ptr<Feature> make_feature() { return std::make_unique<KubectlFeature>(); }

}  // namespace skiff::kubectl
