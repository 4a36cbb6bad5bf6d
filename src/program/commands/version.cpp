#include "version.hpp"

#include <cstdio>

#include "skiff/api/value.hpp"
#include "skiff/program/cmdutil/flags.hpp"
#include "skiff/program/cmdutil/output_flag.hpp"
#include "skiff/program/daemon/version.hpp"

namespace skiff::commands {
namespace {

int fail_version(const std::string& reason) {
  std::fprintf(stderr, "skiff version: %s\n", reason.c_str());
  return 1;
}

void print_libraries(const api::Value& build) {
  if (build["libraries"].items().empty()) {
    std::printf(
        "\nThe libraries are not recorded: that needs a static build from Debian packages.\n");
    return;
  }
  std::printf("\nLinked from the packages of %s %s:\n",
              build["distribution"]["id"].as_string().c_str(),
              build["distribution"]["version"].as_string().c_str());
  for (const api::Value& library : build["libraries"].items()) {
    std::printf("  %-14s %-28s %s\n", library["source"].as_string().c_str(),
                library["version"].as_string().c_str(), library["package"].as_string().c_str());
  }
}

}  // namespace

int version_main(std::vector<std::string> args) {
  cmdutil::OutputFlag output;
  bool brief = false;
  bool help = false;
  cmdutil::Flags flags;
  output.add_to(flags);
  flags.add("short", &brief, "", "omit the libraries");
  flags.add("help", &help, "", "show this help", 'h');
  const auto rest = flags.parse(args);
  if (const auto valid = rest ? output.check() : rest.error(); !valid) {
    return fail_version(valid.error().message);
  }
  if (!rest->empty()) return fail_version("unexpected argument \"" + rest->front() + "\"");
  if (help) {
    std::printf(
        "usage: skiff version      print the version and the linked libraries\n\nFlags:\n%s",
        flags.help().c_str());
    return 0;
  }
  const Result<api::Value> build = api::parse_json(linked_libraries_json());
  if (!build) return fail_version(build.error().message);
  const std::string git_version = daemon::kubernetes_version();
  if (!output.json()) {
    std::printf("skiff %s\n", git_version.c_str());
    if (!brief) print_libraries(*build);
    return 0;
  }
  api::Value document = api::Value::object(
      {{"version", git_version.substr(git_version.find('.', git_version.find('+')) + 1)},
       {"kubernetesVersion", git_version.substr(0, git_version.find('+'))},
       {"gitVersion", git_version}});
  if (!brief) {
    for (const api::Member& member : build->members()) document.set(member.name, member.value);
  }
  cmdutil::print_json(document);
  return 0;
}

}  // namespace skiff::commands
