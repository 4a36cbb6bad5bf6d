// StorageVersionMigrations (KEP-4192): every object of a resource is written once more, in the
// version that is stored now. As upstream, the kind is not served unless somebody asks:
// configs/storage-migration.yaml defines it.
#pragma once

#include "controller.hpp"

namespace skiff::controllers {

std::unique_ptr<Controller> make_storage_migration(Context context, const Options& options);

}  // namespace skiff::controllers
