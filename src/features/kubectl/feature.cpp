// The feature of the built-in kubectl, which also implements `skiff history` and `skiff undo`.
#include "skiff/kubectl/feature.hpp"

#include <cstdlib>

#include "skiff/cli/local_user.hpp"
#include "skiff/kubectl/history.hpp"
#include "skiff/kubectl/kubectl.hpp"

namespace skiff::kubectl {
namespace {

using EntryPoint = int (*)(std::vector<std::string>, ClusterResolver);

template <EntryPoint Main>
int run_with_local_clusters(std::vector<std::string> args) {
  if (cli::variable("HOME").empty()) ::setenv("HOME", cli::user_home().c_str(), 1);
  return Main(std::move(args), cli::resolve_cluster);
}

template <EntryPoint Main>
int run_as_subcommand(std::vector<std::string> args) {
  cli::use_invoking_users_cluster();
  return run_with_local_clusters<Main>(std::move(args));
}

class KubectlFeature final : public Feature {
 public:
  std::vector<Command> commands() const override {
    return {{"kubectl", run_as_subcommand<kubectl_main>, Command::Section::management,
             "run the built-in kubectl (also when invoked as kubectl)"},
            {"history", run_as_subcommand<history_main>, Command::Section::management,
             "show who changed an object, and when"},
            {"undo", run_as_subcommand<undo_main>, Command::Section::management,
             "roll back an object or a namespace"},
            {.name = "kubectl",
             .run = run_with_local_clusters<kubectl_main>,
             .invocation = Command::Invocation::executable_name}};
  }
};

}  // namespace

std::unique_ptr<Feature> make_feature() { return std::make_unique<KubectlFeature>(); }

}  // namespace skiff::kubectl
