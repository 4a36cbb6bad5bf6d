// Finds what a host lacks for local clusters without root.
#pragma once

#include <optional>

#include "prepare/changes.hpp"
#include "skiff/program/cmdutil/local_user.hpp"

namespace skiff::install {

struct PreparationGoal {
  std::optional<cmdutil::LocalUser> user;  // who gets subordinate IDs
  std::string program;                     // the binary that may create user namespaces
  bool low_ports = false;
};

struct PreparationPlan {
  std::vector<Preparation> changes;
  std::vector<std::string> obstacles;  // what the administrator has to do instead
};

// Only reads, and needs no root. Blocks.
PreparationPlan plan_preparation(const PreparationGoal& goal);

}  // namespace skiff::install
