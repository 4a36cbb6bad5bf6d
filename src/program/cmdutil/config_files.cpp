#include "skiff/program/cmdutil/config_files.hpp"

#include <unistd.h>

#include <filesystem>
#include <set>

#include "skiff/lib/base/files.hpp"

namespace skiff::cmdutil {
namespace {

Result<void> merge_config_file(const std::string& path, api::Value& settings) {
  SKIFF_TRY(const api::Value document, read_yaml_file(path));
  if (!document.is_object() && !document.is_null()) {
    return bad_request(path + ": expected a mapping of flag names to values");
  }
  for (const auto& [key, value] : document.members()) {
    // The digits of a number are not kept as they were written.
    if (key.ends_with("token") && value.is_number()) {
      return bad_request(path + ": " + std::string(key) + " is a number; put it in quotes");
    }
    if (!key.ends_with('+')) {
      settings.set(key, value);
      continue;
    }
    api::Value& list = settings.member(key.substr(0, key.size() - 1));
    if (!list.is_array() && !list.is_null()) list = api::Value::array({api::Value(list)});
    if (!value.is_array()) list.push_back(value);
    for (const api::Value& item : value.items()) list.push_back(item);
  }
  return {};
}

}  // namespace

Result<api::Value> apply_drop_ins(const std::string& path, api::Value settings) {
  std::error_code ec;
  std::set<std::string> drop_ins;
  for (const auto& entry : std::filesystem::directory_iterator(path + ".d", ec)) {
    const bool hidden = entry.path().filename().string().starts_with('.');
    const std::string extension = entry.path().extension();
    if (!hidden && (extension == ".yaml" || extension == ".yml")) drop_ins.insert(entry.path());
  }
  if (ec && ec.value() != ENOENT) return errno_error(ec.value(), "failed to read " + path + ".d");
  for (const std::string& file : drop_ins) SKIFF_CHECK(merge_config_file(file, settings));
  return settings;
}

Result<api::Value> read_config_files(const std::string& path) {
  std::error_code ec;
  api::Value settings = api::Value::object();
  if (std::filesystem::exists(path, ec)) {
    SKIFF_CHECK(merge_config_file(path, settings));
  } else if (!std::filesystem::is_directory(path + ".d", ec)) {
    return bad_request("failed to read --config " + path + ": file not found or permission denied");
  }
  return apply_drop_ins(path, std::move(settings));
}

std::vector<std::string> environment_variables() {
  std::vector<std::string> out;
  for (char** variable = environ; *variable != nullptr; ++variable) out.emplace_back(*variable);
  return out;
}

Result<api::Value> read_yaml_file(const std::string& path) {
  SKIFF_TRY(const auto text, annotate(files::read(path), path));
  auto document = api::parse_yaml(text);
  if (!document) return annotate(document.error(), path);
  return document;
}

}  // namespace skiff::cmdutil
