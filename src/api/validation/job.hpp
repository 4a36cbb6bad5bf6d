// The rules of the batch group, which the table of workload kinds refers to.
#pragma once

#include "validation/validation.hpp"

namespace skiff::api {

void check_job(const Subject& s);
void check_job_status(const Subject& s);
void check_cron_job(const Subject& s);

}  // namespace skiff::api
