#include "skiff/program/feature/feature.hpp"
#include "skiff/api/wellknown/virtual_node.hpp"

namespace skiff {
namespace {

std::vector<FeatureFactory>& registered_factories() {
  static std::vector<FeatureFactory> factories;
  return factories;
}

}  // namespace

void register_features(std::span<const FeatureFactory> factories) {
  registered_factories().assign(factories.begin(), factories.end());
  for (const auto& feature : make_features()) {
    if (const auto matches = feature->virtual_nodes()) wellknown::declare_virtual_nodes(matches);
  }
}

Features make_features() {
  Features features;
  for (const FeatureFactory make : registered_factories()) features.push_back(make());
  return features;
}

}  // namespace skiff
