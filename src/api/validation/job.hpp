// Validation of the batch group, referenced by the table of workload kinds.
#pragma once

#include "validation/validation.hpp"

namespace skiff::api {

void check_job(const Subject& s);
void check_job_status(const Subject& s);
void check_cron_job(const Subject& s);

}  // namespace skiff::api
