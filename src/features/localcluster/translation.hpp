// Translates the commands, flags and configuration files of kind, k3d and minikube into skiff's
// (docs/migrating-from-kind.md). A translation is printed and never run, because parts of it may
// be missing or have another effect.
#pragma once

#include <string>
#include <vector>

#include "skiff/api/value.hpp"
#include "skiff/program/cmdutil/flags.hpp"
#include "skiff/program/feature/feature.hpp"

namespace skiff::localcluster {

// The arguments of a skiff command, collected from those of another tool.
struct Translation {
  std::string cluster;             // "": not named
  std::int64_t nodes = 0;          // 0: not given
  std::vector<std::string> flags;  // of `skiff up`, as --NAME=VALUE
  std::vector<std::string> server_flags;
  std::vector<std::string> notes;  // one for each setting that has no counterpart

  // Takes k3d's and minikube's [ADDRESS:]HOST-PORT:PORT[/PROTOCOL][@NODES].
  void add_port(std::string_view mapping);
  // Takes SOURCE:TARGET[:ro][@NODES].
  void add_mount(std::string_view mapping);
  // Takes k3d's ARGUMENT[@NODES].
  void add_k3s_argument(std::string_view argument);
  // Adds the settings of a configuration file for which is_foreign_configuration() holds.
  void add_configuration(api::Value document);
};

// Whether `document` is a configuration file of kind or k3d.
bool is_foreign_configuration(const api::Value& document);

// The error for `skiff up -f FILE` with such a file. `cluster` overrides its name unless empty.
Error foreign_configuration_error(const std::string& file, api::Value document,
                                  const std::string& cluster);

// For `args` of `skiff COMMAND` that its `own` flags failed to parse with `error`: returns their
// translation if they include a flag of another tool, and otherwise `error`.
Error with_translation(Error error, const std::string& command, const cmdutil::Flags& own,
                       const std::vector<std::string>& args);

// Hidden commands, such as `create` and `cluster`, that print their translation and fail.
std::vector<Feature::Command> foreign_commands();

}  // namespace skiff::localcluster
