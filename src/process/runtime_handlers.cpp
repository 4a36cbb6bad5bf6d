#include "skiff/process/runtime_handlers.hpp"

namespace skiff::process {

Result<std::map<std::string, std::string>> parse_runtime_handlers(
    const std::vector<std::string>& values) {
  std::map<std::string, std::string> handlers;
  for (const std::string& value : values) {
    const std::size_t equals = value.find('=');
    const std::string name = value.substr(0, equals);
    const std::string program = equals == std::string::npos ? "" : value.substr(equals + 1);
    if (name.empty() || name == "skiff" || (program != "skiff" && !program.starts_with('/'))) {
      return bad_request("--runtime-handler " + value +
                         ": expected NAME=/PATH or NAME=skiff, with a NAME other than skiff");
    }
    handlers[name] = program;
  }
  return handlers;
}

}  // namespace skiff::process
