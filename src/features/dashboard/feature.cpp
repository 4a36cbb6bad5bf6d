// The dashboard feature.
#include "skiff/features/dashboard/feature.hpp"

#include "commands.hpp"

namespace skiff::dashboard {
namespace {

class DashboardFeature final : public Feature {
 public:
  Maturity maturity() const override { return Maturity::stable; }

  std::vector<Command> commands() const override {
    return {{"open", open_main, Command::Section::management, "open the dashboard in a browser"}};
  }
};

}  // namespace

std::unique_ptr<Feature> make_feature() { return std::make_unique<DashboardFeature>(); }

}  // namespace skiff::dashboard
