#include "skiff/program/daemon/version.hpp"
#include "skiff/api/value.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/program/cmdutil/command_line.hpp"
#include "skiff/program/commands/commands.hpp"

namespace skiff::commands {
namespace {

void print_libraries(const api::Value& build) {
  if (build["libraries"].items().empty()) {
    print_out(
        "\nThe libraries are not recorded: that needs a static build from Debian packages.\n");
    return;
  }
  print_out("\nLinked from the packages of {} {}:\n", build["distribution"]["id"].as_string(),
            build["distribution"]["version"].as_string());
  for (const api::Value& library : build["libraries"].items()) {
    print_out("  {:<14} {:<28} {}\n", library["source"].as_string(), library["version"].as_string(),
              library["package"].as_string());
  }
}

}  // namespace

Result<int> version_main(cmdutil::CommandLine& line) {
  cmdutil::OutputFlag output;
  output.add_to(line);
  const bool& brief = line.value("short", false, "", "omit the libraries");
  SKIFF_CHECK(line.parse("usage: skiff version      print the version and the linked libraries\n"));
  SKIFF_TRY(const api::Value build, api::parse_json(linked_libraries_json()));
  const std::string git_version = daemon::kubernetes_version();
  if (!output.json()) {
    print_out("skiff {}\n", git_version);
    if (!brief) print_libraries(build);
    return 0;
  }
  api::Value document = api::Value::object(
      {{"version", git_version.substr(git_version.find('.', git_version.find('+')) + 1)},
       {"kubernetesVersion", git_version.substr(0, git_version.find('+'))},
       {"gitVersion", git_version}});
  if (!brief) {
    for (const api::Member& member : build.members()) document.set(member.name, member.value);
  }
  cmdutil::print_json(document);
  return 0;
}

}  // namespace skiff::commands
