// The files that an import copies from k3s' data directory. All functions block.
#pragma once

#include "plan.hpp"

namespace skiff::migrate {

// Returns how many bytes the plan needs in `data_dir`, which need not exist. Fails if they are not
// available, or if a file cannot be copied. Changes nothing.
Result<std::uint64_t> check_space(const K3sDirectory& k3s, const Plan& plan,
                                  const std::string& data_dir);

// Copies the files to the empty directory `stage`, under their names in a data directory.
Result<void> copy_files(const K3sDirectory& k3s, const Plan& plan, const std::string& stage);

// "12 MiB", rounded up.
std::string format_mebibytes(std::uint64_t bytes);

}  // namespace skiff::migrate
