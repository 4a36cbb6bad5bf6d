#include "token_file.hpp"

#include <algorithm>
#include <iterator>

#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::server {
namespace {

constexpr std::size_t kColumns = 3;  // excluding the optional groups

// Removes the first value and its comma from `line`, and returns the value.
Result<std::string> take_value(std::string_view& line) {
  if (!line.starts_with('"')) return std::string(next_token(line, ','));
  std::string out;
  for (std::size_t at = 1; at < line.size(); ++at) {
    if (line[at] != '"') {
      out += line[at];
    } else if (line.substr(at + 1).starts_with('"')) {
      out += line[at++];
    } else {
      const std::string_view rest = line.substr(at + 1);
      if (!rest.empty() && rest.front() != ',') break;
      line = rest.substr(std::min<std::size_t>(1, rest.size()));
      return out;
    }
  }
  return Error{Code::bad_request, "unterminated quoted value"};
}

Result<std::vector<std::string>> values_of(std::string_view line) {
  std::vector<std::string> out;
  while (!line.empty()) {
    SKIFF_TRY(out.emplace_back(), take_value(line));
  }
  return out;
}

apiserver::StaticToken token_of(std::vector<std::string> values) {
  apiserver::StaticToken out;
  out.token = std::move(values[0]);
  out.user.name = std::move(values[1]);
  if (values.size() >= kColumns) out.user.uid = std::move(values[2]);
  if (values.size() > kColumns) {
    for (std::string_view groups = values[kColumns]; !groups.empty();) {
      out.user.groups.emplace_back(trim(next_token(groups, ',')));
    }
  }
  return out;
}

}  // namespace

Result<std::vector<apiserver::StaticToken>> parse_token_file(std::string_view text) {
  std::vector<apiserver::StaticToken> out;
  for (int number = 1; !text.empty(); ++number) {
    const std::string_view line = trim(next_token(text, '\n'), "\r");
    if (line.empty()) continue;
    const std::string where = fmt::format("line {}", number);
    // An empty UID at the end counts as a column: `token,name,`.
    const auto commas = static_cast<std::size_t>(std::count(line.begin(), line.end(), ','));
    SKIFF_TRY(auto values, annotate(values_of(line), where));
    if (commas + 1 < kColumns || values.size() + 1 < kColumns) {
      return Error{Code::bad_request, where + ": expected TOKEN,NAME,UID and \"GROUP,...\""};
    }
    apiserver::StaticToken token = token_of(std::move(values));
    if (!token.token.empty()) out.push_back(std::move(token));
  }
  return out;
}

Result<void> add_token_file(const std::string& path, std::vector<apiserver::StaticToken>& tokens) {
  if (path.empty()) return {};
  const std::string flag = "--token-auth-file " + path;
  SKIFF_TRY(const auto text, annotate(files::read(path), flag));
  SKIFF_TRY(auto read, annotate(parse_token_file(text), flag));
  tokens.insert(tokens.end(), std::make_move_iterator(read.begin()),
                std::make_move_iterator(read.end()));
  return {};
}

}  // namespace skiff::server
