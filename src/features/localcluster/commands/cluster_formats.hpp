// Turns cluster files, also those of other tools, into the arguments of `skiff up`.
#pragma once

#include <memory>

#include "commands/up_arguments.hpp"
#include "skiff/features/localcluster/cluster_description.hpp"

namespace skiff::localcluster {

// The keys of skiff's own cluster file that are not flags of `skiff up`.
struct OwnClusterFile {
  std::string name;  // "" if the file has none
  std::vector<std::string> server_flags;
};

// Sets the `flags` that have not been given from `text`, the content of the file `path`.
Result<OwnClusterFile> load_own_file(const std::string& path, std::string_view text,
                                     cmdutil::Flags& flags);

// The feature that reads a file with this content, or null.
std::shared_ptr<const ClusterFileFormat> format_of(std::string_view text);

// Adds the content of `a.file` to `a`. What the command line has set takes precedence.
Result<void> load_foreign_file(UpArguments& a, const ClusterFileFormat& format,
                               std::string_view text, bool has_name_argument);

}  // namespace skiff::localcluster
