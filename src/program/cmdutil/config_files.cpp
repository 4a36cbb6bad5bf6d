#include "skiff/program/cmdutil/config_files.hpp"

#include <unistd.h>

#include <filesystem>
#include <set>

#include "skiff/api/config_file.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/program/cmdutil/flags.hpp"

namespace skiff::cmdutil {
namespace {

Result<void> merge_config_file(const std::string& path, FileSettings& settings) {
  SKIFF_TRY(const std::string bytes, annotate(files::read(path), path));
  SKIFF_TRY(const FileSettings file, decode_settings(path, bytes));
  for (const auto& [key, value] : file.values.members()) {
    const bool appends = key.ends_with('+');
    const std::string name(key.substr(0, key.size() - (appends ? 1 : 0)));
    if (value.is_null() && settings.values.has(name)) continue;
    settings.origins[name] = file.origins.at(key);
    if (!appends || value.is_null()) {
      settings.values.set(name, value);
      continue;
    }
    api::Value& list = settings.values.member(name);
    if (!list.is_array() && !list.is_null()) list = api::Value::array({api::Value(list)});
    if (!value.is_array()) list.push_back(value);
    for (const api::Value& item : value.items()) list.push_back(item);
  }
  return {};
}

}  // namespace

Result<void> FileSettings::load_into(Flags& flags) const {
  for (const auto& [key, value] : values.members())
    SKIFF_CHECK(flags.load(api::Value::object({{key, value}}), origins.at(key)));
  return {};
}

Result<FileSettings> decode_settings(const std::string& path, std::string_view bytes) {
  const auto format = api::ConfigFormat::parse("$each: texts");
  SKIFF_TRY(api::DecodedConfig decoded, annotate(api::decode_config(bytes, format), path));
  FileSettings out;
  if (decoded.document.is_object()) out.values = std::move(decoded.document);
  for (const auto& [key, line] : decoded.lines)
    out.origins[key] = fmt::format("{}: line {}", path, line);
  return out;
}

Result<FileSettings> apply_drop_ins(const std::string& path, FileSettings settings) {
  std::error_code ec;
  std::set<std::string> drop_ins;
  for (const auto& entry : std::filesystem::directory_iterator(path + ".d", ec)) {
    const bool hidden = entry.path().filename().string().starts_with('.');
    const std::string extension = lower(entry.path().extension().string());
    if (!hidden && (extension == ".yaml" || extension == ".yml")) drop_ins.insert(entry.path());
  }
  if (ec && ec.value() != ENOENT) return errno_error(ec.value(), "failed to read " + path + ".d");
  for (const std::string& file : drop_ins) SKIFF_CHECK(merge_config_file(file, settings));
  return settings;
}

Result<FileSettings> read_config_files(const std::string& path) {
  std::error_code ec;
  FileSettings settings;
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

}  // namespace skiff::cmdutil
