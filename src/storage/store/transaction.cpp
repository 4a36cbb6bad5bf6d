#include "skiff/storage/store/transaction.hpp"

#include <fmt/format.h>

#include <set>

#include "skiff/lib/base/text.hpp"

namespace skiff::store {

Result<void> check_well_formed(const Op& transaction) {
  const auto malformed = [&](std::string_view cause) {
    return bad_request(fmt::format("\"{}\": {}", transaction.key, cause));
  };
  const auto is_valid = [](const Op& op) {
    return !op.key.empty() && (op.revision_slot == kNoSlot || op.revision_slot <= op.value.size());
  };
  if (!is_valid(transaction)) return malformed("empty key, or revision slot beyond the value");
  const std::size_t further = transaction.puts.size() + transaction.increments.size();
  if (1 + further + transaction.guards.size() > kMaxTransactionKeys) {
    return malformed("the transaction has too many keys");
  }
  std::set<std::string_view> keys;
  for (const Op& put : transaction.puts) {
    const bool nests = !put.guards.empty() || !put.puts.empty() || !put.increments.empty();
    if (!is_valid(put) || put.type != Op::Type::put || !put.expect || nests) {
      return malformed("a further write of the transaction is not a conditional put");
    }
    keys.insert(put.key);
  }
  for (const Increment& increment : transaction.increments) keys.insert(increment.key);
  if (keys.size() != further || keys.contains(transaction.key) || keys.contains("")) {
    return malformed("the transaction has an empty or repeated key");
  }
  return {};
}

Result<void> check_expectation(const Op& op, Revision modified) {
  if (modified == 0 && (op.type == Op::Type::erase || op.expect.value_or(0) != 0)) {
    return Error{Code::not_found, fmt::format("\"{}\" not found", op.key)};
  }
  if (!op.expect || *op.expect == modified) return {};
  if (*op.expect == 0) {
    return Error{Code::already_exists, fmt::format("\"{}\" already exists", op.key)};
  }
  return Error{Code::conflict,
               fmt::format("\"{}\" is at revision {}, not at {}", op.key, modified, *op.expect)};
}

bool is_rejection(const Error& error) {
  return error.code == Code::conflict || error.code == Code::already_exists ||
         error.code == Code::not_found;
}

std::uint64_t counter_value(std::string_view stored) {
  return parse_integer<std::uint64_t>(stored).value_or(0);
}

Result<Op> resolve_increment(const Increment& increment, std::string_view stored,
                             Revision modified) {
  const std::uint64_t value = counter_value(stored);
  if (value - increment.seen > increment.tolerance) {
    return Error{Code::conflict, fmt::format("the counter \"{}\" has advanced", increment.key)};
  }
  Op put;
  put.key = increment.key;
  put.value = fmt::to_string(value + increment.amount);
  put.expect = modified;
  return put;
}

}  // namespace skiff::store
