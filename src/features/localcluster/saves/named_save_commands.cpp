// skiff saves: the commands for saves that have a name.
#include "commands/commands.hpp"
#include "saves/copies.hpp"
#include "skiff/lib/base/print.hpp"

namespace skiff::localcluster {
namespace {

// A save that cannot be read is listed too, so that it can be removed.
api::Value describe_save(const NamedSave& save) {
  const Result<SaveOwnership> ownership = save.ownership();
  const Result<WallTime> time = time_of_save(save.state_directory());
  const Result<LocalClusterSettings> settings = LocalCluster::at(save.state_directory()).settings();
  api::Value out = api::Value::object({{"name", save.name()}});
  if (ownership && time && settings) {
    out.set("time", format_time(*time));
    out.set("nodes", settings->nodes);
    out.set("cluster", ownership->cluster);
    out.set("kept", ownership->kept);
  } else {
    out.set("error", !ownership ? ownership.error().message
                     : !time    ? time.error().message
                                : settings.error().message);
  }
  return out;
}

void print_saves(const api::Value& saves) {
  std::size_t width = std::string_view("NAME").size();
  for (const api::Value& save : saves.items())
    width = std::max(width, save["name"].as_string().size());
  constexpr const char* kRow = "{:{}}   {:20}   {:<5}   {:4}   {}\n";
  print_out(kRow, "NAME", width, "SAVED", "NODES", "KEPT", "CLUSTER");
  for (const api::Value& save : saves.items()) {
    const std::string name = save["name"].as_string(), cluster = save["cluster"].as_string();
    if (save.has("error")) {
      print_out("{:{}}   {}\n", name, width, save["error"].as_string());
      continue;
    }
    print_out(kRow, name, width, save["time"].as_string(), save["nodes"].as_int(),
              save["kept"].as_bool() ? "yes" : "no", cluster.empty() ? "-" : cluster);
  }
}

Result<void> keep_save(const NamedSave& save) {
  SKIFF_TRY(const ClusterLock lock, save.lock_existing());
  SKIFF_TRY(const SaveOwnership ownership, save.ownership());
  SKIFF_CHECK(save.set_ownership({ownership.cluster, true}));
  print_out("The save \"{0}\" is kept until: skiff saves rm {0}\n", save.name());
  return {};
}

Result<void> remove_save(const NamedSave& save, bool confirmed) {
  if (!confirmed && save.exists())
    SKIFF_CHECK(cmdutil::confirm_deletion(fmt::format("the save \"{}\"", save.name())));
  {
    SKIFF_TRY(const ClusterLock lock, save.lock_existing());
    SKIFF_CHECK(save.remove());
  }
  release_image_cache(beside_own_saves());
  print_out("Save \"{}\" deleted.\n", save.name());
  return {};
}

Result<void> export_save(const NamedSave& save, const std::string& path) {
  SKIFF_TRY(const ClusterLock lock, save.lock_existing());
  SKIFF_TRY(const Staging staging, Staging::create(beside_own_saves()));
  SKIFF_TRY(SavedCluster saved, stage_named(save, staging));
  return export_staged(std::move(saved), path, image_cache_of(beside_own_saves()));
}

}  // namespace

Result<int> saves_main(cmdutil::CommandLine& line) {
  const char* usage =
      "usage: skiff saves ls                  list the saves that have a name\n"
      "       skiff saves keep SAVE           let a save outlive its cluster\n"
      "       skiff saves export SAVE FILE    write it to a file, with its Secrets in the clear\n"
      "       skiff saves rm SAVE             delete it\n\n"
      "Make such a save with skiff save --as SAVE, and start from it with skiff up --from SAVE.\n";
  cmdutil::OutputFlag output;
  output.add_to(line, true);
  const bool& yes = line.value("yes", false, "", "do not ask for confirmation on a terminal", 'y');
  SKIFF_TRY(
      const auto words,
      line.parse_subcommand(
          usage, {{"ls", {0}, {"output"}}, {"keep", {1}}, {"export", {2}}, {"rm", {1}, {"yes"}}}));
  if (words[0] == "ls") {
    api::Value saves = api::Value::array();
    for (const NamedSave& save : NamedSave::all(beside_own_saves()))
      saves.push_back(describe_save(save));
    if (output.json()) {
      cmdutil::print_json(saves);
    } else if (output.names()) {
      for (const api::Value& save : saves.items()) print_out("{}\n", save["name"].as_string());
    } else {
      print_saves(saves);
    }
    return 0;
  }
  SKIFF_TRY(const NamedSave save, NamedSave::named(words[1], beside_own_saves()));
  SKIFF_CHECK(words[0] == "keep" ? keep_save(save)
              : words[0] == "rm" ? remove_save(save, yes)
                                 : export_save(save, words[2]));
  return 0;
}

}  // namespace skiff::localcluster
