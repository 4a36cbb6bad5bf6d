// Parses command-line flags and configuration files.
#include "skiff/program/cmdutil/flags.hpp"

#include <algorithm>

#include <fmt/format.h>
#include "flag_syntax.hpp"
#include "skiff/api/config_file.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::cmdutil {
namespace {

std::string setting_text(const api::Value& v) {
  if (v.is_string()) return v.as_string();
  if (v.is_bool()) return v.as_bool() ? "true" : "false";
  if (v.is_array()) {
    std::string out;
    for (const api::Value& item : v.items()) out += (out.empty() ? "" : ",") + setting_text(item);
    return out;
  }
  return api::to_json(v);
}

// A switch also takes YAML's other words for true and false, such as `yes` and `off`.
std::string switch_text(const api::Value& v) {
  const std::string text = setting_text(v);
  const Result<api::Value> word = api::parse_yaml(text);
  return word && word->is_bool() ? setting_text(*word) : text;
}

}  // namespace

std::string closest_match(std::string_view word, const std::vector<std::string>& known) {
  return api::closest_spelling(word, known);
}

Flags::Flag& Flags::insert(Flag flag, std::string_view name, std::string_view value_name,
                           std::string_view help, char short_name) {
  flag.name_ = name;
  flag.value_name_ = value_name;
  flag.help_ = help;
  flag.heading_ = heading_;
  flag.short_name_ = short_name;
  if (const std::size_t at = help.find("{}"); at != help.npos && flag.text_) {
    flag.help_.replace(at, 2, flag.text_());
  }
  if (experimental_) flag.help_ += " (experimental)";
  return flags_.emplace_back(std::move(flag));
}

void Flags::group(std::string heading) { heading_ = std::move(heading); }

bool Flags::given(std::string_view name) const {
  return std::any_of(flags_.begin(), flags_.end(),
                     [&](const Flag& f) { return f.name_ == name && f.given_; });
}

bool Flags::has(std::string_view name) const {
  return std::ranges::find(flags_, name, &Flag::name_) != flags_.end();
}

std::vector<Flags::Setting> Flags::settings() const {
  std::vector<Setting> out;
  for (const Flag& f : flags_) {
    if (f.given_) out.push_back({f.name_, f.value_name_, *f.given_});
  }
  return out;
}

std::vector<Flags::Setting> Flags::values() const {
  std::vector<Setting> out;
  for (const Flag& f : flags_) {
    out.push_back({f.name_, f.value_name_, f.text_ ? f.text_() : f.given_.value_or("")});
  }
  return out;
}

Error Flags::unknown_flag(std::string_view spelling, std::string_view name) const {
  if (const std::string advice = advice_ != nullptr ? advice_(name) : ""; !advice.empty())
    return bad_request(fmt::format("unknown flag {}; {}", spelling, advice));
  std::vector<std::string> names;
  for (const Flag& f : flags_) names.push_back(f.name_);
  const std::string closest = closest_match(name, names);
  const std::string hint =
      closest.empty() ? "--help lists the flags" : fmt::format("did you mean --{}?", closest);
  return bad_request(fmt::format("unknown flag {}; {}", spelling, hint));
}

Result<void> Flags::set(Flag& flag, std::string_view value, std::string_view spelling) {
  const bool list = flag.clear_ != nullptr;
  if (list && !flag.given_) flag.clear_();
  if (!list || !flag.given_) flag.given_ = "";
  const auto parts = list && flag.split_ ? split_nonempty(value, ",") : std::vector{value};
  for (const std::string_view part : parts) {
    if (const Result<void> stored = flag.store_(part); !stored) {
      const bool secret = flag.value_name_ == "TOKEN" || flag.value_name_ == "DATASTORE";
      const std::string shown = secret ? "" : fmt::format(" \"{}\"", part);
      return bad_request(
          fmt::format("invalid value{} for {}: {}", shown, spelling, stored.error().message));
    }
    flag.given_->append(flag.given_->empty() ? "" : ",").append(part);
  }
  return {};
}

Result<std::vector<std::string>> Flags::parse(std::span<const std::string> args) {
  std::vector<FlagSyntax> syntax;
  for (const Flag& f : flags_) syntax.push_back({f.name_, f.short_name_, f.implied_.empty()});
  SKIFF_TRY(SplitCommandLine line, split_command_line(syntax, args));
  if (line.unknown_flag) return unknown_flag(*line.unknown_flag, trim(*line.unknown_flag, "-"));
  for (const auto& [index, value] : line.uses) {
    Flag& flag = flags_[index];
    SKIFF_CHECK(set(flag, value.value_or(flag.implied_), "--" + flag.name_));
  }
  return std::move(line.positional);
}

Result<void> Flags::load(const api::Value& document, std::string_view file) {
  if (!document.is_object() && !document.is_null()) {
    return bad_request(std::string(file) + ": expected a mapping of flag names to values");
  }
  for (const auto& [key, value] : document.members()) {
    const auto flag = std::ranges::find(flags_, std::string_view(key), &Flag::name_);
    if (flag == flags_.end()) return annotate(unknown_flag(key, key), file);
    const bool is_list =
        flag->clear_ != nullptr || flag->value_name_.find(',') != std::string::npos;
    if (value.is_array() && !is_list)
      return bad_request(fmt::format("{}: {}: expected one value, not a list", file, flag->name_));
    if (flag->given_ || value.is_null()) continue;
    const std::string text = flag->implied_ == "true" ? switch_text(value) : setting_text(value);
    SKIFF_CHECK(annotate(set(*flag, text, key), file));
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
    std::string text = f.short_name_ != '\0' ? std::string("-") + f.short_name_ + ", " : "    ";
    text += "--" + f.name_;
    if (!f.value_name_.empty()) text += " " + f.value_name_;
    auto section = std::find_if(sections.begin(), sections.end(),
                                [&](const Section& s) { return s.heading == f.heading_; });
    if (section == sections.end()) section = sections.insert(section, Section{f.heading_});
    section->width = std::max(section->width, text.size());
    section->rows.emplace_back(std::move(text), f.help_);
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
