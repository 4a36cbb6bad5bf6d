// The diagnostics feature: commands that explain the state of a host or a cluster.
#include "skiff/features/diagnostics/feature.hpp"

#include "commands.hpp"

namespace skiff::diagnostics {
namespace {

class DiagnosticsFeature final : public Feature {
 public:
  Maturity maturity() const override { return Maturity::stable; }

  std::vector<Command> commands() const override {
    return {{"status", status_main, Command::Section::management, "show cluster health"},
            {"why", why_main, Command::Section::management, "explain why an object is not healthy"},
            {"check", check_main, Command::Section::troubleshooting,
             "check host requirements, networking or security"},
            {"support", support_main, Command::Section::troubleshooting,
             "write a support bundle without secrets"}};
  }
};

}  // namespace

std::unique_ptr<Feature> make_feature() { return std::make_unique<DiagnosticsFeature>(); }

}  // namespace skiff::diagnostics
