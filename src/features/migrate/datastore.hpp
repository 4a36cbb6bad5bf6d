// Reads what kube-apiserver has stored, from kine's SQLite database or from an etcd snapshot. The
// files are not changed. The functions block, and their errors name the file.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <string_view>

#include "skiff/lib/base/result.hpp"

namespace skiff::migrate {

inline constexpr std::string_view kRegistryPrefix = "/registry/";

// The current value of each key below kRegistryPrefix.
struct Datastore {
  std::int64_t revision = 0;
  std::map<std::string, std::string> values;
};

// Whether another process may be writing the file.
enum class Writer : std::uint8_t { stopped, running };

// Recognizes the format by the file's content.
Result<Datastore> read_datastore(const std::string& path, Writer writer);

// Parses the content of a file of `etcdctl snapshot save`: a bbolt database and its SHA-256.
Result<Datastore> parse_etcd_snapshot(std::string_view file);

}  // namespace skiff::migrate
