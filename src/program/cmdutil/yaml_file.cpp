#include "skiff/program/cmdutil/yaml_file.hpp"

#include "skiff/lib/base/files.hpp"

namespace skiff::cmdutil {

Result<api::Value> read_yaml_file(const std::string& path) {
  SKIFF_TRY(const auto text, annotate(files::read(path), path));
  auto document = api::parse_yaml(text);
  if (!document) return annotate(document.error(), path);
  return document;
}

}  // namespace skiff::cmdutil
