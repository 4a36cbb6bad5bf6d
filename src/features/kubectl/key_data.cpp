#include "key_data.hpp"

#include <filesystem>

#include "skiff/lib/base/files.hpp"
#include "skiff/program/cmdutil/local_user.hpp"

namespace skiff::kubectl {
namespace {

namespace fs = std::filesystem;

Result<void> add_key(KeyData& data, const std::string& key, std::string value) {
  const auto is_allowed = [](unsigned char c) {
    return std::isalnum(c) != 0 || c == '-' || c == '_' || c == '.';
  };
  if (key.empty() || !std::ranges::all_of(key, is_allowed)) {
    return bad_request("invalid key \"" + key + "\": expected letters, digits, '-', '_' and '.'");
  }
  if (data.emplace(key, std::move(value)).second) return {};
  return bad_request("the key \"" + key + "\" is given more than once");
}

// [KEY=]FILE or DIRECTORY
Result<void> add_file_source(KeyData& data, const std::string& source) {
  const std::size_t equals = source.find('=');
  const bool has_key = equals != std::string::npos;
  const fs::path path = has_key ? source.substr(equals + 1) : source;
  std::error_code ec;
  if (!fs::is_directory(path, ec)) {
    SKIFF_TRY(std::string bytes, read_flag_file(path));
    return add_key(data, has_key ? source.substr(0, equals) : path.filename().string(),
                   std::move(bytes));
  }
  if (has_key) return bad_request("the directory " + path.string() + " cannot have a key");
  const auto names = files::list(path);
  if (!names) return bad_request(names.error().message);
  for (const std::string& name : *names) {
    if (!fs::is_regular_file(fs::symlink_status(path / name, ec))) continue;
    SKIFF_TRY(std::string bytes, read_flag_file(path / name));
    SKIFF_CHECK(add_key(data, name, std::move(bytes)));
  }
  return {};
}

Result<void> add_env_file(KeyData& data, const std::string& path) {
  constexpr std::string_view kByteOrderMark = "\xEF\xBB\xBF";
  SKIFF_TRY(std::string text, read_flag_file(path));
  if (!api::is_utf8(text)) return bad_request(path + " is not UTF-8 text");
  if (text.starts_with(kByteOrderMark)) text.erase(0, kByteOrderMark.size());
  for (std::string_view line : split(text, '\n')) {
    if (line.ends_with('\r')) line.remove_suffix(1);
    line.remove_prefix(std::min(line.find_first_not_of(" \t"), line.size()));
    if (line.empty() || line.starts_with('#')) continue;
    const bool has_value = line.find('=') != line.npos;
    const std::string key(next_token(line, '='));
    SKIFF_CHECK(
        add_key(data, key, has_value ? std::string(line) : cmdutil::getenv_or_empty(key.c_str())));
  }
  return {};
}

}  // namespace

Result<std::string> read_flag_file(const std::string& path) {
  Result<std::string> text = files::read(path);
  if (text) return text;
  if (text.error().code != Code::not_found) return bad_request(text.error().message);
  return bad_request("error reading " + path + ": no such file or directory");
}

Result<KeyData> read_key_data(const Options& o) {
  if (!o.from_env_file.empty() && (!o.from_file.empty() || !o.from_literal.empty())) {
    return bad_request("--from-env-file must be the only source of data");
  }
  KeyData data;
  for (const auto& [key, value] : o.from_literal) SKIFF_CHECK(add_key(data, key, value));
  for (const std::string& source : o.from_file) SKIFF_CHECK(add_file_source(data, source));
  for (const std::string& path : o.from_env_file) SKIFF_CHECK(add_env_file(data, path));
  return data;
}

}  // namespace skiff::kubectl
