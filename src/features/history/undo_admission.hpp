// How the server treats the writes of `skiff undo`, which it recognizes by their field manager.
#pragma once

#include <memory>
#include <string>
#include <string_view>

#include "skiff/registry/admission.hpp"

namespace skiff::history {

// The managedFields of a write by this field manager are stored as given, because the restored
// fields belong to their earlier managers.
inline constexpr std::string_view kUndoManager = "skiff-undo";

// In a dry run of a creation by this field manager, admission takes a missing namespace or
// ServiceAccount from `revision` (docs/decisions/0048-undo-dry-run.md).
std::string undo_dry_run_manager(store::Revision revision);

// `store` must outlive the plugin.
std::shared_ptr<registry::AdmissionPlugin> make_undo_plugin(store::Store& store);

}  // namespace skiff::history
