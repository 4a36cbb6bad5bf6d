// The users of this machine: who has invoked sudo, and who owns a connection.
#pragma once

#include <sys/types.h>

#include <optional>
#include <string>
#include <string_view>

#include "skiff/lib/http/message.hpp"

namespace skiff::cmdutil {

struct LocalUser {
  uid_t uid = 0;
  gid_t gid = 0;
  std::string home;
  std::string name;
};

// The user with this number in the text of /etc/passwd (passwd(5)).
std::optional<LocalUser> find_user(std::string_view passwd, uid_t uid);

// Looks in /etc/passwd, then asks getent for users from LDAP, SSSD or systemd-homed. Blocks.
std::optional<LocalUser> user_by_id(uid_t uid);

// The value of an environment variable; "" if it is not set.
std::string getenv_or_empty(const char* name);

// The home directory of the user who invoked sudo, else $HOME.
std::string user_home();

// Returns the user who invoked sudo, and who will run kubectl; nullopt without sudo.
std::optional<LocalUser> sudo_user();

// The UID that owns the client's end of a loopback connection; see proc_net(5). Blocks.
std::optional<uid_t> peer_uid(const http::ConnectionInfo& connection);

// Whether the client is known to be this process's user, the user who invoked sudo, or root.
// Blocks.
bool is_own_connection(const http::ConnectionInfo& connection);

}  // namespace skiff::cmdutil
