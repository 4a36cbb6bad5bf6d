#include "skiff/program/daemon/scheduler_options.hpp"

#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/pki/certificate.hpp"
#include "skiff/lib/pki/keys.hpp"
#include "skiff/program/cmdutil/yaml_file.hpp"

namespace skiff::daemon {

Result<scheduler::Options> load_scheduler_options(const std::string& file,
                                                  const Features& features) {
  scheduler::Options out;
  for (const auto& feature : features) feature->add_scheduler_plugins(out);
  if (file.empty()) return out;
  const std::string flag = "--scheduler-config " + file;
  const auto document = cmdutil::read_yaml_file(file);
  if (!document) return annotate(document.error(), "--scheduler-config");
  const auto read_pem = [](const std::string& base64, const std::string& path) {
    return path.empty() ? base64_decode(base64) : files::read(path);
  };
  auto configuration = scheduler::Configuration::parse(*document, read_pem);
  if (!configuration) return annotate(configuration.error(), flag);
  out.configuration = std::move(*configuration);
  const Result<void> valid = scheduler::Scheduler::check(out);
  if (!valid) return annotate(valid.error(), flag);
  return out;
}

}  // namespace skiff::daemon
