#include "saved_settings.hpp"

#include <filesystem>

#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/program/agent/options.hpp"
#include "skiff/program/cmdutil/config_files.hpp"
#include "skiff/program/cmdutil/paths.hpp"
#include "skiff/program/server/options.hpp"

namespace skiff::install {

namespace fs = std::filesystem;
using api::Value;

Value as_settings(const std::vector<std::string>& flags) {
  Value out = Value::object();
  for (std::size_t i = 0; i < flags.size(); ++i) {
    const std::string flag =
        flags[i].substr(std::min(flags[i].find_first_not_of('-'), flags[i].size()));
    const std::size_t equals = flag.find('=');
    const std::string key = flag == "d" ? "data-dir" : flag.substr(0, equals);
    Value value = true;
    if (equals != std::string::npos) {
      value = flag.substr(equals + 1);
    } else if (i + 1 < flags.size() && !flags[i + 1].starts_with('-')) {
      value = flags[++i];
    }
    const bool path = key == "data-dir" || key == "kubeconfig" || key == "client-ca-file" ||
                      key.ends_with("token-file");
    if (path && value.is_string() && !value.as_string().empty())
      value = cmdutil::normal_path(value.as_string());
    // A repeated flag is a list.
    if (out[key].is_string()) value = out[key].as_string() + "," + value.as_string();
    out.set(key, std::move(value));
  }
  return out;
}

std::vector<std::string> as_flags(const Value& settings) {
  std::vector<std::string> out;
  for (const auto& [name, value] : settings.members()) {
    out.push_back("--" + std::string(name) + (value.is_string() ? "=" + value.as_string() : ""));
  }
  return out;
}

Result<std::vector<std::string>> with_environment(std::vector<std::string> flags, bool agent) {
  const Value given = as_settings(flags);
  agent::AgentOptions of_agent;
  server::ServerOptions of_server;
  const Value variables = daemon::settings_in_environment(
      agent ? daemon::flags_of(of_agent) : daemon::flags_of(of_server),
      cmdutil::environment_variables());
  for (const auto& [name, value] : variables.members()) {
    if (!given.has(name))
      flags.push_back(fmt::format("--{}={}", std::string_view(name), value.as_string()));
  }
  const Value saved = as_settings(flags);
  if (saved.has("config")) {
    return bad_request(std::string("the service reads ") + cmdutil::kInstalledConfig +
                       "; instead of --config, put the file in " + cmdutil::kInstalledConfig +
                       ".d");
  }
  SKIFF_TRY(const auto merged, cmdutil::apply_drop_ins(cmdutil::kInstalledConfig, {saved}));
  const Value& effective = merged.values;
  for (const auto& [name, value] : saved.members()) {
    const Value text = value.is_bool() ? Value(api::to_json(value)) : value;
    if (effective[name] == value || effective[name] == text || effective[name].is_array()) continue;
    print_err("skiff install: warning: a file in {}.d overrides --{}\n", cmdutil::kInstalledConfig,
              name);
  }
  return flags;
}

Result<Value> read_saved_settings(const char* path) {
  Value out = Value::object();
  if (!cmdutil::path_exists(path)) return out;
  SKIFF_TRY(const std::string bytes, files::read(path));
  SKIFF_TRY(const cmdutil::FileSettings saved, cmdutil::decode_settings(path, bytes));
  for (const auto& [name, value] : saved.values.members()) {
    if (!value.is_null()) out.set(name, value);
  }
  server::ServerOptions options;
  for (const cmdutil::Flags::Setting& flag : daemon::flags_of(options).values()) {
    if (!flag.value_name.empty()) continue;
    const Result<Value> word = api::parse_yaml(out[flag.name].as_string());
    if (word && word->is_bool()) out.set(flag.name, *word);
  }
  return out;
}

Result<void> write_config(const char* path, const std::vector<std::string>& flags) {
  std::error_code ec;
  if (cmdutil::path_exists(path) && flags.empty()) return {};
  SKIFF_TRY(Value settings, read_saved_settings(path));
  const Value from_flags = as_settings(flags);
  for (const api::Member& m : from_flags.members()) settings.set(m.name, m.value);
  std::string text =
      "# Keys are the flags of `skiff server` (or `skiff agent`) without the leading dashes.\n";
  if (!settings.empty()) text += api::to_yaml(settings);
  // Private, because it may contain tokens. A symlink that the administrator made is kept.
  const fs::path target = fs::canonical(path, ec);
  return files::write_private(ec ? path : target.string(), text);
}

Result<api::Value> read_installed_settings() {
  const std::string path = cmdutil::kInstalledConfig;
  if (!cmdutil::path_exists(path) && !cmdutil::path_exists(path + ".d")) return Value::object();
  SKIFF_TRY(auto settings, cmdutil::read_config_files(path));
  return std::move(settings.values);
}

}  // namespace skiff::install
