// Arithmetic on CEL's timestamps and durations.
#pragma once

#include "cel/data.hpp"
#include "skiff/lib/base/result.hpp"

namespace skiff::api::cel {

inline bool is_time(const Data& d) { return d.is<Timestamp>() || d.is<DurationValue>(); }

// These fail if the types do not fit, or on overflow. Timestamps have the years 1 to 9999.
Result<Data> add_times(const Data& a, const Data& b);
Result<Data> subtract_times(const Data& a, const Data& b);

}  // namespace skiff::api::cel
