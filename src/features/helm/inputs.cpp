#include "skiff/features/helm/inputs.hpp"

#include "helm_plan.hpp"
#include "static_charts.hpp"

namespace skiff::helm {

std::string read_input_hash(Value chart, const Value& config, const FindSecret& find_secret,
                            const std::string& static_dir) {
  if (is_static_chart(HelmChart(chart))) {
    // If it cannot be read, the controller reports that, and runs no Job.
    const auto content = read_static_chart(HelmChart(chart).spec().chart(), static_dir);
    if (content) api::edit<HelmChart>(chart).spec().set_chart_content(*content);
  }
  HelmSecrets secrets;
  for (const std::string& name : helm_watched_secrets(HelmChart(chart), HelmChartConfig(config))) {
    Value secret = find_secret(name);
    if (!secret.is_null()) secrets.emplace_back(api::Object::make(secret));
  }
  return input_hash(HelmChart(chart), HelmChartConfig(config), secrets);
}

}  // namespace skiff::helm
