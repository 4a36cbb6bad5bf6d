#include "skiff/program/commands/container_engines.hpp"

#include "skiff/lib/base/seconds.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/linux/program.hpp"

namespace skiff::commands {
namespace {

// `argv` runs the engine with `arguments`.
Result<sys::ProgramResult> run_engine(std::vector<std::string> argv, const ContainerEngine& engine,
                                      const std::vector<std::string>& arguments, Duration timeout) {
  argv.insert(argv.end(), engine.launcher.begin(), engine.launcher.end());
  argv.push_back(engine.name);
  argv.insert(argv.end(), arguments.begin(), arguments.end());
  return sys::run_program({.argv = argv, .environment = engine.environment, .timeout = timeout});
}

}  // namespace

Result<api::Value> inspect_image(const ContainerEngine& engine, const std::string& image) {
  const auto result = run_engine({}, engine, {"image", "inspect", "--", image}, 20s);
  if (!result && result.error().code == Code::timeout) {
    return Error{Code::timeout, engine.name + " does not respond"};
  }
  if (!result) return api::Value();
  if (result->status != 0) {
    const std::string errors = lower(result->errors);
    const bool is_absent = errors.find("no such image") != std::string::npos ||
                           errors.find("image not known") != std::string::npos;
    return is_absent ? api::Value::object() : api::Value();
  }
  const auto list = api::parse_json(result->output);
  return list ? (*list)[std::size_t{0}] : api::Value();
}

WallTime creation_time(const api::Value& details) {
  const auto time = parse_clamped_time(details["Created"].as_string());
  return time ? *time : WallTime();
}

Result<void> save_image(const ContainerEngine& engine, const std::string& image,
                        const std::string& path) {
  constexpr int kNotInstalled = 127;
  // With --output, Docker would replace the file and its owner, and its snap could not write it.
  SKIFF_TRY(
      const sys::ProgramResult result,
      run_engine({"/bin/sh", "-c", R"(exec "$@" >"$0")", path}, engine, {"save", "--", image}, 1h));
  if (result.status == 0) return {};
  return Error{
      Code::not_found,
      engine.name + (result.status == kNotInstalled ? " is not installed" : ": " + result.errors)};
}

}  // namespace skiff::commands
