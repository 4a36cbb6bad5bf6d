#include "skiff/program/cmdutil/manifest_text.hpp"

#include <optional>

#include "skiff/api/config_file.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::cmdutil {
namespace {

// JSON objects that follow each other, as jq prints them; nullopt if `text` is anything else.
std::optional<std::vector<api::Value>> parse_json_stream(std::string_view text,
                                                         api::ParseLimits limits) {
  std::vector<api::Value> out;
  std::size_t begin = 0;
  std::int64_t depth = 0;
  bool in_string = false;
  for (std::size_t i = 0; i < text.size(); ++i) {
    if (text[i] == '"') {
      in_string = !in_string;
    } else if (in_string) {
      if (text[i] == '\\') ++i;
    } else if (text[i] == '{') {
      ++depth;
    } else if (text[i] == '}' && --depth == 0) {
      Result<api::Value> object = api::parse_json(text.substr(begin, i + 1 - begin), limits);
      if (!object) return std::nullopt;
      out.push_back(std::move(*object));
      begin = i + 1;
    }
  }
  if (!trim(text.substr(begin), " \t\r\n").empty()) return std::nullopt;
  return out;
}

}  // namespace

Result<std::vector<api::Value>> parse_manifest_text(std::string_view text,
                                                    api::ParseLimits limits) {
  Result<std::vector<api::Value>> documents = api::parse_yaml_stream(text, limits);
  if (documents) return documents;
  // JSON allows some characters that YAML does not.
  const Result<std::string> decoded = api::decode_text(text);
  auto objects = parse_json_stream(decoded ? std::string_view(*decoded) : text, limits);
  if (!objects) return documents;
  return std::move(*objects);
}

}  // namespace skiff::cmdutil
