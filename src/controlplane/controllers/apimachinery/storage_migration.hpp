// The StorageVersionMigration controller (KEP-4192): rewrites every object of a resource in the
// current storage version. Before 1.37, the kind is not built in; configs/storage-migration.yaml
// defines it.
#pragma once

#include "controller.hpp"

namespace skiff::controllers {

std::unique_ptr<Controller> make_storage_migration(Context context, const Options& options);

}  // namespace skiff::controllers
