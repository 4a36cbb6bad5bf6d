// What the content of a protected file proves. Nothing here looks at times, sizes or the number of
// bytes that have changed. Functions that take `data_dir` block.
#pragma once

#include <optional>
#include <vector>

#include "protected_table.hpp"

namespace skiff::daemon {

// Why `text` cannot be what anybody meant to write, as the end of a sentence about the file. `good`
// is the last version that has worked, or empty. A key of a type that skiff does not support, or
// one that does not match its certificate, is not damaged: it is for the start to refuse.
std::optional<std::string> find_damage(const std::string& data_dir, const ProtectedFile& file,
                                       std::string_view text, std::string_view good);

// The same for the outcome of a read, which may be a loss.
std::optional<std::string> find_loss_or_damage(const std::string& data_dir,
                                               const ProtectedFile& file,
                                               const Result<std::string>& found,
                                               std::string_view good);

// The IDs of the keys in a file of root keys. A malformed one has none.
std::vector<std::string> root_key_ids(std::string_view text);
// The first of `ids` that such a file lacks.
std::optional<std::string> missing_root_key(std::string_view text,
                                            const std::vector<std::string>& ids);

// An agent starts without a server, so its start does not prove its certificates. This is false for
// them and its CA unless they belong together.
bool is_proved_by_start(const std::string& data_dir, const ProtectedFile& file);

}  // namespace skiff::daemon
