// Entry points of skiff's subcommands.
#pragma once

#include <string>
#include <vector>

namespace skiff::app {

// `skiff image import|load|pull|ls|rm|tag`: speaks to the running server; with none running, works
// on the store itself.
int image_main(std::vector<std::string> args);
// `skiff check`: host preflight checks.
int check_main(std::vector<std::string> args);
// `skiff status`: the servers of a cluster, their roles, lag and health.
int status_main(std::vector<std::string> args);
// `skiff server remove NAME`.
int server_remove_main(std::vector<std::string> args);
// `skiff token create`.
int token_main(std::vector<std::string> args);
// `skiff user add|rm|ls`.
int user_main(std::vector<std::string> args);
// `skiff encryption status|rotate|reload`.
int encryption_main(std::vector<std::string> args);

// `skiff up`, `ls`, `pause`, `resume`, `stop`, `start`, `down`: local clusters.
int up_main(std::vector<std::string> args);
int ls_main(std::vector<std::string> args);
int pause_main(std::vector<std::string> args);
int resume_main(std::vector<std::string> args);
int stop_main(std::vector<std::string> args);
int start_main(std::vector<std::string> args);
int down_main(std::vector<std::string> args);
// `skiff completion`: prints a shell completion script.
int completion_main(std::vector<std::string> args);
// `skiff tour`: a guided demonstration.
int tour_main(std::vector<std::string> args);

// `skiff install`, `skiff uninstall`: manage the system service.
int install_main(std::vector<std::string> args);
int uninstall_main(std::vector<std::string> args);
// `skiff support`: writes a support bundle.
int support_main(std::vector<std::string> args);

// `skiff sim FILE`: a cluster in virtual time.
int sim_main(std::vector<std::string> args);

// `skiff open`: opens the dashboard.
int open_main(std::vector<std::string> args);

// `skiff why POD`: explains scheduling results per node.
int why_main(std::vector<std::string> args);

// `skiff snapshot save|restore|ls`.
int snapshot_main(std::vector<std::string> args);
// `skiff fork`.
int fork_main(std::vector<std::string> args);

}  // namespace skiff::app
