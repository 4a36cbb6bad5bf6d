#include "skiff/program/daemon/settings.hpp"

#include <fmt/format.h>

#include <algorithm>

#include "skiff/api/text_file.hpp"
#include "skiff/lib/http/client.hpp"
#include "skiff/program/cmdutil/config_files.hpp"
#include "skiff/program/daemon/k3s_flags.hpp"

namespace skiff::daemon {

void ProcessOptions::add_flags(cmdutil::Flags& f) {
  using enum log::Level;
  f.set_advice(advice_for_k3s_flag);
  f.group("General");
  f.add("config", &config, "FILE",
        "YAML configuration file whose keys are flag names without the leading dashes; "
        "FILE.d/*.yaml override it, and variables such as SKIFF_DATA_DIR override both");
  f.add("log-level", &log_level, "LEVEL", "log level: debug, info, warn, error or off (default {})",
        cmdutil::Choice<log::Level>{
            {"debug", debug}, {"info", info}, {"warn", warn}, {"error", error}, {"off", off}});
  f.add("help", &help, "", "show this help", 'h');
}

Result<void> read_settings(cmdutil::Flags& flags, const ProcessOptions& process,
                           std::span<const std::string> args,
                           std::span<const std::string> environment) {
  SKIFF_TRY(const auto rest, flags.parse(args));
  if (!rest.empty()) return bad_request(fmt::format("unexpected argument \"{}\"", rest.front()));
  if (process.help) return {};
  SKIFF_CHECK(flags.load(settings_in_environment(flags, environment), "environment"));
  if (process.config.empty()) return {};
  SKIFF_TRY(const auto settings, cmdutil::read_config_files(process.config));
  return settings.load_into(flags);
}

api::Value settings_in_environment(const cmdutil::Flags& flags,
                                   std::span<const std::string> environment) {
  constexpr std::string_view kPrefix = "SKIFF_";
  api::Value out = api::Value::object();
  for (std::string_view value : environment) {
    const std::string_view variable = next_token(value, '=');
    if (variable.starts_with("K3S_")) {
      log::warn("settings",
                "ignoring a variable of k3s; use SKIFF_ and the flag's name, such as SKIFF_SERVER "
                "or SKIFF_TOKEN",
                {{"variable", variable}});
    }
    if (!variable.starts_with(kPrefix) || value.empty()) continue;
    std::string name = lower(variable.substr(kPrefix.size()));
    std::ranges::replace(name, '_', '-');
    // Other variables with the prefix belong to other commands, or to the other role.
    if (name != "help" && flags.has(name)) out.set(name, std::string(value));
  }
  return out;
}

Result<KeyValue> KeyValue::parse(std::string_view text) {
  if (text.find('=') == text.npos || text.starts_with('='))
    return bad_request("expected KEY=VALUE");
  const std::string key(next_token(text, '='));
  return KeyValue{key, std::string(text)};
}

Result<std::string> parse_server_url(std::string_view text) {
  while (text.ends_with('/')) text.remove_suffix(1);
  if (text.starts_with("https://") && http::Url::parse(text)) return std::string(text);
  return bad_request("expected https://HOST:PORT");
}

Result<void> read_token_file(const char* flag, const std::string& path, bool joined,
                             std::string& token) {
  if (path.empty()) return {};
  const Result<std::string> text = api::read_text_file(path);
  if (!text && joined && text.error().code == Code::not_found) return {};
  if (!text) return annotate(text.error(), flag);
  token = trim(*text, " \t\r\n");
  if (!token.empty() && token.find('\n') == std::string::npos) return {};
  return bad_request(fmt::format("{} {}: expected one line with a token", flag, path));
}

}  // namespace skiff::daemon
