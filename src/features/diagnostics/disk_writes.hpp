// How much a server writes to its database, for `skiff check`. All functions block.
#pragma once

#include <optional>
#include <string>

#include "skiff/api/value.hpp"
#include "skiff/storage/store/log.hpp"

namespace skiff::diagnostics {

// Empty if this data directory's server is not running.
std::optional<store::WriteSummary> fetch_write_summary(const std::string& data_dir);
// The member "writes" of the JSON output.
api::Value describe_writes(const store::WriteSummary& writes);
// Fetches the summary, and prints it as text.
void print_writes(const std::string& data_dir);

}  // namespace skiff::diagnostics
