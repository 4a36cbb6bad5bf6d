#include "options/simulated_options.hpp"

#include "options/yaml_file.hpp"

namespace skiff::app {

Result<simulated::Options> load_simulated_options(const ServerOptions& options) {
  simulated::Options out;
  out.nodes = options.simulated_nodes;
  if (options.simulated_pods.empty()) return out;
  const auto document = read_yaml_file(options.simulated_pods);
  if (!document) return annotate(document.error(), "--sim-pods");
  auto rules = simulated::parse_rules(*document);
  if (!rules) return annotate(rules.error(), "--sim-pods " + options.simulated_pods);
  out.rules = std::move(*rules);
  return out;
}

}  // namespace skiff::app
