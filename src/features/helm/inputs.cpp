#include "skiff/features/helm/inputs.hpp"

#include "helm_plan.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::helm {
namespace {

constexpr std::string_view kStaticPrefix = "https://%{KUBERNETES_API}%/static/";

}  // namespace

bool is_static_chart(HelmChart chart) {
  return chart.spec().chart().starts_with(kStaticPrefix) && chart.spec().chart_content().empty();
}

Result<std::string> read_static_chart(const std::string& url, const std::string& static_dir) {
  constexpr std::size_t kMaxBytes = 750 * 1024;  // 1 MiB in base64, the limit of a ConfigMap
  if (url.find("/..") != std::string::npos) return bad_request("the chart URL contains \"..\"");
  const std::string path = static_dir + "/" + url.substr(kStaticPrefix.size());
  SKIFF_TRY(const std::string archive, files::read(path));
  if (archive.size() > kMaxBytes) return bad_request(path + " is larger than 750 KiB");
  return base64_encode(archive);
}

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
