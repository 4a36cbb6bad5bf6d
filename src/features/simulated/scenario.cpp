#include "scenario.hpp"

#include <algorithm>
#include <filesystem>

#include "formats.hpp"
#include "skiff/api/schedule.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::simulated {
namespace {

using api::Value;
using Kind = SimEvent::Kind;

Result<std::string> read_manifest(const std::filesystem::path& directory, const Value& name) {
  if (name.as_string().empty()) return bad_request("expected the name of a file with manifests");
  return files::read(directory / name.as_string().view());
}

Result<SimEvent> parse_event(const Value& document, const std::filesystem::path& directory) {
  SimEvent out;
  SKIFF_TRY(out.at, api::parse_go_duration(document["at"].as_string()));
  for (const api::Member& m : document.members()) {
    const std::string_view name = m.name;
    if (name == "at") continue;
    if (!out.text.empty())
      return bad_request("an event must have exactly one of apply, silent, back and restart");
    if (name == "apply") {
      SKIFF_TRY(out.manifest, read_manifest(directory, m.value));
      out.text = m.value.as_string() + " is applied";
    } else if (name == "silent" || name == "back") {
      out.kind = name == "silent" ? Kind::node_failure : Kind::node_recovery;
      for (const Value& node : m.value.items()) out.nodes.push_back(node.as_string());
      out.text = join(out.nodes, ", ") + (name == "silent" ? " become unreachable" : " recover");
    } else if (name == "restart") {
      out.kind = Kind::restart;
      out.text = "the control plane is killed and starts again";
    }
  }
  if (out.text.empty()) return bad_request("expected one of apply, silent, back and restart");
  return out;
}

Result<void> read_field(std::string_view name, const Value& value,
                        const std::filesystem::path& directory, SimScenario& out) {
  if (name == "nodes") {
    out.nodes = value.as_int(-1);
    if (out.nodes < 0) return bad_request("expected a number");
  } else if (name == "seed") {
    out.seed = static_cast<std::uint64_t>(value.as_int());
  } else if (name == "lasts") {
    SKIFF_TRY(out.duration, api::parse_go_duration(value.as_string()));
  } else if (name == "manifests") {
    for (const Value& file : value.items()) {
      SimEvent& event = out.events.emplace_back();
      SKIFF_TRY(event.manifest, read_manifest(directory, file));
      event.text = file.as_string() + " is applied";
    }
  } else if (name == "events") {
    for (const Value& event : value.items()) {
      SKIFF_TRY(out.events.emplace_back(), parse_event(event, directory));
    }
  }
  return {};
}

}  // namespace

Result<SimScenario> read_scenario(const std::string& path) {
  SKIFF_TRY(const Value document, api::read_config_file(path, scenario_format()));
  SimScenario out;
  for (const api::Member& m : document.members()) {
    const Result<void> read =
        read_field(m.name, m.value, std::filesystem::path(path).parent_path(), out);
    if (!read) return annotate(read.error(), path + ": " + std::string(m.name));
  }
  if (document.has("pods")) {
    SKIFF_TRY(out.pods, annotate(simulated::parse_rules(document), path));
  }
  std::ranges::stable_sort(out.events, {}, &SimEvent::at);
  return out;
}

}  // namespace skiff::simulated
