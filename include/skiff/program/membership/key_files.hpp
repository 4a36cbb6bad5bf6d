// Finds out whether the next start would have usable keys, while those in memory are still good.
#pragma once

#include "skiff/lib/base/isolated_calls.hpp"
#include "skiff/program/membership/certificates.hpp"
#include "skiff/program/membership/encryption.hpp"

namespace skiff::membership {

// Loads the ClusterPki and the generated root keys of a server's data directory. Blocks.
Result<void> check_key_files(const std::string& data_dir);

// The IDs of the root keys that wrap the data keys. Call on the store's strand.
std::vector<std::string> needed_root_keys(const store::Store& store);

// Compares a running server's key files with the keys that it uses. The error names the first file
// that is unusable or differs. Root keys from a command or a pipe are not read again. Call on the
// store's strand; the task refers only to `reads`.
Task<Result<void>> compare_key_files(IsolatedCalls& reads, const std::string& data_dir,
                                     const Identity& identity, const Encryption& encryption,
                                     const store::Store& store);

}  // namespace skiff::membership
