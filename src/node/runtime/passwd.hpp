// Reads the text of a container's /etc/passwd, in skiff and in the shim. Source: passwd(5).
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "skiff/lib/base/text.hpp"

namespace skiff::runtime {

struct PasswdEntry {
  std::string name;
  std::int64_t uid = -1;
  std::int64_t gid = -1;
  std::string home;
};

// A UID or GID. Other runtimes accept a sign.
inline std::optional<std::int64_t> parse_id(std::string_view text) {
  if (text.starts_with('+')) text.remove_prefix(1);
  return parse_integer(text);
}

// The first well-formed entry that satisfies `match`.
template <class Match>
std::optional<PasswdEntry> find_passwd(std::string_view text, Match match) {
  while (!text.empty()) {
    const std::string_view line = trim(next_token(text, '\n'));
    const auto f = split(line, ':');
    if (f.size() < 4 || line.starts_with('#')) continue;
    const auto uid = parse_id(f[2]);
    const auto gid = parse_id(f[3]);
    if (!uid || !gid) continue;
    PasswdEntry entry{std::string(f[0]), *uid, *gid, f.size() > 5 ? std::string(f[5]) : ""};
    if (match(entry)) return entry;
  }
  return std::nullopt;
}

// The default of HOME. As in runc, the first entry with the UID gives it.
inline std::string home_directory(std::string_view passwd, std::int64_t uid) {
  const auto entry = find_passwd(passwd, [uid](const PasswdEntry& e) { return e.uid == uid; });
  return entry && !entry->home.empty() ? entry->home : "/";
}

}  // namespace skiff::runtime
