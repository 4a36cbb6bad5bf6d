// DATA_DIR/kubeconfig has two authors. skiff writes one cluster and one user, its *own entries*,
// and people edit the file with `kubectl config`.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "skiff/api/value.hpp"

namespace skiff::daemon {

// Null unless `text` is a YAML mapping.
api::Value parse_node_kubeconfig(std::string_view text);

// The base64 of the certificates and keys in the own entries.
std::vector<std::string> own_credentials(const api::Value& config);

// Whether the two files differ only in what skiff does not write.
bool has_same_own_entries(const api::Value& one, const api::Value& other);

struct MergedKubeconfig {
  std::string text;
  std::string copy;         // the same, without edits of the own entries
  bool drops_edit = false;  // somebody had put other credentials into an own entry
};

// Puts the entries of `generated` into `current`. The own entries of `previous` are those that
// skiff wrote last, which tells edits from outdated values. A text that is not known is empty.
MergedKubeconfig merge_kubeconfig(std::string_view current, std::string_view previous,
                                  std::string_view generated);

}  // namespace skiff::daemon
