// Parses command-line flags and configuration files.
#include "skiff/program/cmdutil/flags.hpp"

#include <algorithm>

#include "skiff/lib/base/text.hpp"

namespace skiff::cmdutil {
namespace {

// Levenshtein distance, to guess what a misspelt flag meant.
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

void append_list(std::vector<std::string>& out, std::string_view value) {
  while (!value.empty()) {
    const std::size_t comma = std::min(value.find(','), value.size());
    if (comma > 0) out.emplace_back(value.substr(0, comma));
    value.remove_prefix(std::min(comma + 1, value.size()));
  }
}

std::string text_of(const api::Value& v) {
  if (v.is_string()) return v.as_string();
  if (v.is_bool()) return v.as_bool() ? "true" : "false";
  if (v.is_array()) {
    std::string out;
    for (const api::Value& item : v.items()) out += (out.empty() ? "" : ",") + text_of(item);
    return out;
  }
  return api::to_json(v);
}

}  // namespace

std::string closest_match(std::string_view word, const std::vector<std::string>& known) {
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

void Flags::add(std::string name, Target target, std::string value_name, std::string help,
                char short_name) {
  flags_.push_back(
      {std::move(name), target, std::move(value_name), std::move(help), short_name, false});
  flags_.back().heading = heading_;
}

void Flags::group(std::string heading) { heading_ = std::move(heading); }

void Flags::imply(std::string_view name, std::string implied) {
  if (Flag* flag = find(name)) flag->implied = std::move(implied);
}

Flags::Flag* Flags::find(std::string_view name) {
  const auto it =
      std::find_if(flags_.begin(), flags_.end(), [&](const Flag& f) { return f.name == name; });
  return it != flags_.end() ? &*it : nullptr;
}

bool Flags::given(std::string_view name) const {
  return std::any_of(flags_.begin(), flags_.end(),
                     [&](const Flag& f) { return f.name == name && f.given; });
}

bool Flags::has(std::string_view name) const {
  return std::ranges::find(flags_, name, &Flag::name) != flags_.end();
}

std::vector<Flags::Setting> Flags::settings() const {
  std::vector<Setting> out = values();
  std::erase_if(out, [this](const Setting& setting) { return !given(setting.name); });
  return out;
}

std::vector<Flags::Setting> Flags::values() const {
  struct Text {
    std::string operator()(const std::string* text) const { return *text; }
    std::string operator()(const std::int64_t* number) const { return std::to_string(*number); }
    std::string operator()(const bool* on) const { return *on ? "true" : "false"; }
    std::string operator()(const std::vector<std::string>* list) const { return join(*list, ","); }
    std::string operator()(const Repeated* list) const { return join(list->values, ","); }
  };
  std::vector<Setting> out;
  for (const Flag& f : flags_) out.push_back({f.name, f.value_name, std::visit(Text(), f.target)});
  return out;
}

Error Flags::unknown_flag(std::string_view spelling, std::string_view name) const {
  std::string message = "unknown flag " + std::string(spelling);
  const auto closest =
      std::min_element(flags_.begin(), flags_.end(), [&](const Flag& a, const Flag& b) {
        return edit_distance(a.name, name) < edit_distance(b.name, name);
      });
  if (closest != flags_.end() && edit_distance(closest->name, name) <= 3) {
    message += "; did you mean --" + closest->name + "?";
  } else {
    message += "; --help lists the flags";
  }
  return bad_request(std::move(message));
}

Result<void> Flags::set(Flag& flag, std::string_view value, std::string_view spelling) {
  const auto invalid_value = [&](const char* expectation) {
    return bad_request("invalid value \"" + std::string(value) + "\" for " + std::string(spelling) +
                       ": " + expectation);
  };
  if (auto* text = std::get_if<std::string*>(&flag.target)) {
    **text = std::string(value);
  } else if (auto* number = std::get_if<std::int64_t*>(&flag.target)) {
    const auto parsed = parse_integer(value);
    if (!parsed) return invalid_value("expected an integer");
    **number = *parsed;
  } else if (auto* boolean = std::get_if<bool*>(&flag.target)) {
    if (value != "true" && value != "false") return invalid_value("expected true or false");
    **boolean = value == "true";
  } else if (auto* repeated = std::get_if<Repeated*>(&flag.target)) {
    if (!flag.given) (*repeated)->values.clear();
    (*repeated)->values.emplace_back(value);
  } else {
    auto* list = std::get<std::vector<std::string>*>(flag.target);
    if (!flag.given) list->clear();
    append_list(*list, value);
  }
  flag.given = true;
  return {};
}

Result<void> Flags::take_value(Flag& flag, std::string_view spelling,
                               std::span<const std::string> args, std::size_t& i) {
  if (std::holds_alternative<bool*>(flag.target)) return set(flag, "true", spelling);
  if (!flag.implied.empty()) return set(flag, flag.implied, spelling);
  if (i + 1 < args.size()) return set(flag, args[++i], spelling);
  return bad_request("flag " + std::string(spelling) + " needs a value");
}

// -n value, -nvalue, -n=value, and switches in a row: -it.
Result<void> Flags::parse_short(std::span<const std::string> args, std::size_t& i) {
  const std::string& arg = args[i];
  for (std::size_t at = 1; at < arg.size(); ++at) {
    const std::string spelling = {'-', arg[at]};
    const auto it = std::find_if(flags_.begin(), flags_.end(),
                                 [&](const Flag& f) { return f.short_name == arg[at]; });
    if (it == flags_.end()) return unknown_flag(spelling, spelling.substr(1));
    const bool equals = at + 1 < arg.size() && arg[at + 1] == '=';
    if (equals) return set(*it, std::string_view(arg).substr(at + 2), spelling);
    const bool is_switch = std::holds_alternative<bool*>(it->target);
    if (!is_switch && at + 1 < arg.size()) {
      return set(*it, std::string_view(arg).substr(at + 1), spelling);
    }
    SKIFF_CHECK(take_value(*it, spelling, args, i));
    if (!is_switch) return {};
  }
  return {};
}

Result<void> Flags::parse_one(std::span<const std::string> args, std::size_t& i) {
  const std::string& arg = args[i];
  if (arg[1] != '-') return parse_short(args, i);
  const std::size_t equals = arg.find('=');
  const std::string name = arg.substr(2, equals == std::string::npos ? equals : equals - 2);
  const std::string spelling = "--" + name;
  Flag* flag = find(name);
  if (flag == nullptr) return unknown_flag(spelling, name);
  if (equals == std::string::npos) return take_value(*flag, spelling, args, i);
  return set(*flag, std::string_view(arg).substr(equals + 1), spelling);
}

Result<std::vector<std::string>> Flags::parse(std::span<const std::string> args) {
  std::vector<std::string> positional;
  for (std::size_t i = 0; i < args.size(); ++i) {
    if (args[i] == "--") {
      positional.insert(positional.end(), args.begin() + static_cast<std::ptrdiff_t>(i) + 1,
                        args.end());
      break;
    }
    if (args[i].size() < 2 || args[i][0] != '-') {
      positional.push_back(args[i]);
    } else {
      SKIFF_CHECK(parse_one(args, i));
    }
  }
  return positional;
}

Result<void> Flags::load(const api::Value& document, std::string_view file) {
  if (!document.is_object() && !document.is_null()) {
    return bad_request(std::string(file) + ": expected a mapping of flag names to values");
  }
  for (const auto& [key, value] : document.members()) {
    const std::string spelling = std::string(file) + ": " + std::string(key);
    Flag* flag = find(key);
    if (flag == nullptr) return unknown_flag(spelling, key);
    if (flag->given) continue;
    SKIFF_CHECK(set(*flag, text_of(value), spelling));
  }
  return {};
}

std::string Flags::help() const {
  struct Section {
    std::string heading;
    std::size_t width = 0;
    std::vector<std::pair<std::string, std::string>> rows = {};
  };
  std::vector<Section> sections;
  for (const Flag& f : flags_) {
    std::string text = f.short_name != '\0' ? std::string("-") + f.short_name + ", " : "    ";
    text += "--" + f.name;
    if (!f.value_name.empty()) text += " " + f.value_name;
    auto section = std::find_if(sections.begin(), sections.end(),
                                [&](const Section& s) { return s.heading == f.heading; });
    if (section == sections.end()) section = sections.insert(section, Section{f.heading});
    section->width = std::max(section->width, text.size());
    section->rows.emplace_back(std::move(text), f.help);
  }
  std::string out;
  for (const Section& section : sections) {
    if (!section.heading.empty()) out += (out.empty() ? "" : "\n") + section.heading + ":\n";
    for (const auto& [name, description] : section.rows) {
      out += "  " + name + std::string(section.width - name.size() + 2, ' ') + description + "\n";
    }
  }
  return out;
}

}  // namespace skiff::cmdutil
