#include "static_charts.hpp"

#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::helm {
namespace {

constexpr std::string_view kStaticPrefix = "https://%{KUBERNETES_API}%/static/";

}  // namespace

bool is_static_chart(api::helmv1::HelmChart chart) {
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

}  // namespace skiff::helm
