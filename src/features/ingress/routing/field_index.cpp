#include "routing/field_index.hpp"

#include <algorithm>

namespace skiff::ingress {
namespace {

using IndexedField = std::pair<std::string_view, const std::string*>;

bool less_ignoring_case(std::string_view a, std::string_view b) {
  const auto fold = [](char c) { return c >= 'A' && c <= 'Z' ? c - 'A' + 'a' : c; };
  return std::ranges::lexicographical_compare(a, b, {}, fold, fold);
}

template <class Source, class Less>
const std::string* find_indexed(const Source& fields, std::vector<IndexedField>& index,
                                std::string_view wanted, Less less) {
  if (index.empty()) {
    for (const auto& [name, value] : fields) index.emplace_back(name, &value);
    std::ranges::stable_sort(index, less, &IndexedField::first);
  }
  const auto found = std::ranges::lower_bound(index, wanted, less, &IndexedField::first);
  return found == index.end() || less(wanted, found->first) ? nullptr : found->second;
}

}  // namespace

const std::string* FieldIndex::header(std::string_view name) {
  return find_indexed(request_.headers, headers_, name, less_ignoring_case);
}

const std::string* FieldIndex::parameter(std::string_view name) {
  return find_indexed(request_.query, parameters_, name, std::less<>());
}

}  // namespace skiff::ingress
