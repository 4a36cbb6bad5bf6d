// The feature that stands in for kind: its configuration for `skiff up -f`, and its commands.
#include "skiff/features/kind/feature.hpp"

#include "commands.hpp"
#include "skiff/program/feature/feature.hpp"
#include "translate.hpp"

namespace skiff::kind {
namespace {

class KindFeature final : public Feature, public localcluster::ClusterFileFormat {
 public:
  Maturity maturity() const override { return Maturity::stable; }

  std::vector<Command> commands() const override {
    return {{kKindProgram, skiff_kind_main, Command::Section::development,
             "run kind's commands, or a script that calls kind"},
            {kKindProgram, kind_main, Command::Section::hidden, "",
             Command::Invocation::executable_name}};
  }

  bool recognizes(const api::Value& document) const override {
    const auto& version = document["apiVersion"].as_string();
    return version.starts_with("kind.x-k8s.io/") || version.starts_with("kind.sigs.k8s.io/");
  }

  Result<std::string> cluster_name(std::string_view text) const override {
    SKIFF_TRY(const Config config, parse_config(text));
    return config.has_name ? config.name : "";
  }

  Result<localcluster::ClusterDescription> describe(std::string_view text,
                                                    const Overrides& overrides) const override {
    SKIFF_TRY(Config config, parse_config(text));
    config.name = overrides.name.value_or(config.name);
    return translate(config, overrides.release, ports_of_engine());
  }
};

}  // namespace

std::unique_ptr<Feature> make_feature() { return std::make_unique<KindFeature>(); }

}  // namespace skiff::kind
