// The list of features. No other file of the core names one.
#include "skiff/features.hpp"
#include "skiff/program/commands/dispatch.hpp"

int main(int argc, char** argv) {
  // In the order of their commands and flags in the help texts.
  // clang-format off
  static constexpr skiff::FeatureFactory kFeatures[] = {
      skiff::localcluster::make_feature,
      skiff::kind::make_feature,
      skiff::install::make_feature,
      skiff::dashboard::make_feature,
      skiff::diagnostics::make_feature,
      skiff::kubectl::make_feature,
      skiff::history::make_feature,
      skiff::ingress::make_feature,
      skiff::backup::make_feature,
      skiff::migrate::make_feature,
      skiff::envtest::make_feature,
      skiff::simulated::make_feature,
      skiff::manifests::make_feature,
      skiff::helm::make_feature,
  };
  // clang-format on
  return skiff::commands::run_main(argc, argv, kFeatures);
}
