// Refuses a JSON or YAML record that a newer skiff has written. Errors are those of
// StoredFormat::check().
#pragma once

#include <string>
#include <string_view>

#include "skiff/api/value.hpp"
#include "skiff/lib/base/file_integrity.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/stored_formats.hpp"

namespace skiff::api {

// Call before decoding `record`, because a newer format may give its members other types.
inline Result<void> check_format_version(const formats::StoredFormat& format, const Value& record,
                                         std::string_view path) {
  return format.check(record[formats::kVersionMember].as_int(1), path);
}

// A missing or damaged JSON file passes, because its reader deals with that. Blocks.
inline Result<void> check_format_of_file(const formats::StoredFormat& format,
                                         const std::string& path) {
  const Result<std::string> text = files::read(path);
  if (!text || !files::matches_checksum(*text)) return {};
  const Result<Value> record = parse_json(*text);
  return record ? check_format_version(format, *record, path) : Result<void>();
}

}  // namespace skiff::api
