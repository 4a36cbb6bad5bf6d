// Suggests corrections for misspelled names.
#include <algorithm>

#include "skiff/api/config_file.hpp"

namespace skiff::api {
namespace {

// Levenshtein distance.
std::size_t edit_distance(std::string_view a, std::string_view b) {
  std::vector<std::size_t> row(b.size() + 1);
  for (std::size_t j = 0; j <= b.size(); ++j) row[j] = j;
  for (std::size_t i = 1; i <= a.size(); ++i) {
    std::size_t diagonal = row[0];
    row[0] = i;
    for (std::size_t j = 1; j <= b.size(); ++j) {
      const std::size_t substituted = diagonal + (a[i - 1] == b[j - 1] ? 0 : 1);
      diagonal = row[j];
      row[j] = std::min({substituted, row[j] + 1, row[j - 1] + 1});
    }
  }
  return row[b.size()];
}

}  // namespace

std::string closest_spelling(std::string_view word, const std::vector<std::string>& known) {
  const std::size_t limit = word.size() < 4 ? 1 : 2;
  std::string best;
  std::size_t minimum = limit + 1;
  for (const std::string& k : known) {
    const std::size_t d = edit_distance(k, word);
    if (d >= minimum) continue;
    best = k;
    minimum = d;
  }
  return best;
}

}  // namespace skiff::api
