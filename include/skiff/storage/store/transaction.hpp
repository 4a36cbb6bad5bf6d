// The rules of a transaction (see Op), for the store and for a log that checks Ops itself. Pure.
#pragma once

#include "skiff/lib/base/result.hpp"
#include "skiff/storage/store/item.hpp"

namespace skiff::store {

// Written keys and guards together. By default, etcd allows 128.
inline constexpr std::size_t kMaxTransactionKeys = 100;

// Fails with bad_request unless the transaction is as Op describes it, and writes no key twice.
Result<void> check_well_formed(const Op& transaction);
// Checks Op::expect against the key's `modified` revision, which is 0 if it does not exist.
Result<void> check_expectation(const Op& op, Revision modified);
// Whether the error means that a condition did not hold.
bool is_rejection(const Error& error);

// Reads a counter. Counters are only compared, so any value that is not a number can count as 0.
std::uint64_t counter_value(std::string_view stored);
// Returns the put that applies `increment` to this version of its counter, or fails with conflict.
Result<Op> resolve_increment(const Increment& increment, std::string_view stored,
                             Revision modified);

}  // namespace skiff::store
