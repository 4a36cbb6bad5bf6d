// Turns arguments, -f, --all and the selectors into the objects that a verb acts on. Every verb
// gets its objects here, so that all refuse the same contradictory or empty arguments.
#pragma once

#include "skiff/features/kubectl/session.hpp"

namespace skiff::kubectl {

struct Target {
  const api::Resource* resource = nullptr;
  client::Ref ref;
  client::ObjectPtr object = nullptr;  // as last read; null if it has not been read
};

// What `arguments` or -f name, without reading any object. Empty if there is neither.
Task<Result<std::vector<NamedResource>>> find_requested(Session* session,
                                                        std::vector<std::string> arguments);
Task<Result<std::vector<NamedResource>>> find_requested(Session* session);
// Also lists the objects of a type without a name, which needs --all or a selector.
Task<Result<std::vector<Target>>> name_targets(Session* session,
                                               std::vector<std::string> arguments);
// Also reads the named objects. Those that cannot be read are reported and left out.
Task<Result<std::vector<Target>>> find_targets(Session* session,
                                               std::vector<std::string> arguments);
// The same for a verb that acts on one built-in `type`, and so also takes bare names.
Task<Result<std::vector<Target>>> find_targets_of(Session* session, std::string type,
                                                  std::vector<std::string> arguments);

// For a document of a known kind: in its own namespace, or else in the session's.
Target target_of(const Session& session, const api::Value& document);

// "pod web app=x tier-"
struct TargetsAndChanges {
  std::vector<std::string> targets;
  std::vector<KeyValue> set;
  std::vector<std::string> removed;
  bool has_changes() const { return !set.empty() || !removed.empty(); }
};
// `noun` says what the keys are, for errors.
Result<TargetsAndChanges> split_changes(std::span<const std::string> arguments,
                                        std::string_view noun);

}  // namespace skiff::kubectl
