// The owner of local clusters: finds the user who invoked sudo, and checks whether a user can run a
// cluster.
#pragma once

#include <sys/types.h>

#include <optional>
#include <string>
#include <string_view>

namespace skiff::app {

struct DeskUser {
  uid_t uid = 0;
  gid_t gid = 0;
  std::string home;
};

// The user with this number in the text of /etc/passwd (passwd(5)).
std::optional<DeskUser> find_user(std::string_view passwd, uid_t uid);

// Who called sudo: this process is root's, but kubectl will be that user's. Nobody otherwise.
std::optional<DeskUser> user_behind_sudo();

// The kernel's switch that forbids users to make namespaces, and what to do; "" when none is set.
std::string what_forbids_namespaces();

}  // namespace skiff::app
