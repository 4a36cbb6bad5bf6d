// How the server treats the writes of `skiff undo`, which it recognizes by their field manager.
#pragma once

#include <memory>
#include <string>
#include <string_view>

#include "skiff/controlplane/registry/admission.hpp"

namespace skiff::history {

// The managedFields of a write by this field manager are stored as given, because the restored
// fields belong to their earlier managers.
inline constexpr std::string_view kUndoManager = "skiff-undo";

// The same, for a write that restores the state of `revision`. The history records it, so the next
// undo continues from there. In a dry run of a creation, admission takes a missing namespace or
// ServiceAccount from `revision` (docs/decisions/0054-access-to-history.md).
std::string undo_manager(store::Revision revision);
// The inverse of undo_manager(); 0 for any other field manager.
store::Revision restored_revision(std::string_view manager);

// `store` must outlive the plugin.
std::shared_ptr<registry::AdmissionPlugin> make_undo_plugin(store::Store& store);

}  // namespace skiff::history
