// The StorageVersionMigration controller (KEP-4192): rewrites every object of a resource in the
// current storage version. As upstream, the kind is not served by default;
// configs/storage-migration.yaml defines it.
#pragma once

#include "controller.hpp"

namespace skiff::controllers {

std::unique_ptr<Controller> make_storage_migration(Context context, const Options& options);

}  // namespace skiff::controllers
