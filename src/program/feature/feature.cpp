#include "skiff/program/feature/feature.hpp"

namespace skiff {
namespace {

std::vector<FeatureFactory>& registered_factories() {
  static std::vector<FeatureFactory> factories;
  return factories;
}

}  // namespace

void register_features(std::span<const FeatureFactory> factories) {
  registered_factories().assign(factories.begin(), factories.end());
}

Features make_features() {
  Features features;
  for (const FeatureFactory make : registered_factories()) features.push_back(make());
  return features;
}

}  // namespace skiff
